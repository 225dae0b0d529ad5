internal import MeshAPI

// How a chat completion is read.
extension OpenAIProvider {
    /// A chunk of a stream, or a whole completion. Fields whose type varies between servers are `JSONValue`.
    private struct Chunk: Decodable {
        struct Choice: Decodable {
            var delta: JSONValue?
            var message: JSONValue?
            var finishReason: String?
            var error: JSONValue?

            enum CodingKeys: String, CodingKey {
                case delta, message, error
                case finishReason = "finish_reason"
            }
        }

        var choices: [Choice]?
        var usage: JSONValue?
        var error: JSONValue?
        var groq: JSONValue?
        var fingerprint: JSONValue?

        enum CodingKeys: String, CodingKey {
            case choices, usage, error
            case groq = "x_groq"
            case fingerprint = "system_fingerprint"
        }
    }

    func delta(from json: [UInt8]) -> ReplyDelta? {
        guard let chunk = try? JSON.decode(Chunk.self, from: json) else { return nil }
        var delta = ReplyDelta(error: chunk.error ?? chunk.choices?.first?.error ?? chunk.groq?["error"])
        delta.isFromOllama = chunk.fingerprint == "fp_ollama"
        if let usage = chunk.usage ?? chunk.groq?["usage"] { delta.usage = Self.usage(usage) }
        guard let choice = chunk.choices?.first else { return delta }
        let message = choice.delta ?? choice.message ?? [:]
        let isWhole = choice.delta == nil && choice.message != nil
        guard message.object != nil else { return nil }
        let parts = message["content"]?.array?.compactMap { $0["text"]?.string }
        delta.text = (message["content"]?.string ?? parts?.joined() ?? "") + (message["refusal"]?.string ?? "")
        let calls = message["tool_calls"].map { $0.array ?? [$0] } ?? []
        delta.calls = calls.map { ReplyDelta.Call($0, isWhole: isWhole) }
        delta.ending = .init(reason: choice.finishReason) ?? (isWhole ? .complete : nil)
        Self.addReasoning(of: message, to: &delta)
        return delta
    }

    /// A part without a `type` is a field of the message. Each goes back under the name that it came with.
    private static func addReasoning(of message: JSONValue, to delta: inout ReplyDelta) {
        // OpenRouter's list, which repeats `reasoning` and adds signatures.
        for detail in message["reasoning_details"]?.array ?? [] {
            guard let type = detail["type"]?.string, let members = detail.object?.dictionary else { continue }
            let isWhole = members["data"]?.string != nil
            var part = ReplyDelta.Part(slot: isWhole ? nil : "\(type) \(detail["index"]?.text ?? "")")
            part.fields = members.filter { $0.value != .null && $0.value != "" }
            for key in ["text", "summary"] { part.texts[key] = members[key]?.string }
            delta.parts.append(part)
        }
        for name in ["reasoning_content", "reasoning"] {
            guard let text = message[name]?.string, !text.isEmpty else { continue }
            delta.reasoning = text
            delta.parts.append(.init(slot: name, texts: [name: text]))
            break
        }
        // Gemini's signature of an answer without calls.
        if let extra = message["extra_content"], extra["google"]?["thought_signature"] != nil {
            delta.parts.append(.init(slot: "extra_content", fields: ["extra_content": extra]))
        }
        // Mistral's form.
        for chunk in message["content"]?.array ?? [] where chunk["type"] == "thinking" {
            let text = (chunk["thinking"]?.array ?? []).compactMap { $0["text"]?.string }.joined()
            var part = ReplyDelta.Part(slot: "thinking", fields: ["type": "thinking"], texts: ["thinking": text])
            part.texts["signature"] = chunk["signature"]?.string
            delta.reasoning += text
            delta.parts.append(part)
        }
    }

    private static func usage(_ json: JSONValue) -> Usage {
        var usage = Usage(
            tokensIn: max(0, json["prompt_tokens"]?.integer ?? 0),
            tokensOut: max(0, json["completion_tokens"]?.integer ?? 0))
        let details = json["prompt_tokens_details"]
        usage.tokensCached = (details?["cached_tokens"] ?? json["prompt_cache_hit_tokens"])?.integer
        usage.tokensCacheWrite = details?["cache_write_tokens"]?.integer
        usage.tokensReasoning = json["completion_tokens_details"]?["reasoning_tokens"]?.integer
        // Gemini and xAI count reasoning only in the total.
        if usage.tokensIn > 0, let total = json["total_tokens"]?.integer,
            max(0, total) - usage.tokensIn > usage.tokensOut
        {
            usage.tokensReasoning = total - usage.tokensIn - usage.tokensOut
            usage.tokensOut = total - usage.tokensIn
        }
        return usage
    }
}
