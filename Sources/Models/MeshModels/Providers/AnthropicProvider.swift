internal import MeshAPI
internal import MeshRuns

/// Anthropic's Messages API, `POST /v1/messages`.
struct AnthropicProvider: Provider {
    var api: ProviderAPI { .anthropic }
    /// The API requires a limit, and thinking counts towards it.
    private static let defaultMaxTokens = 32_000
    /// The tokens that the limit leaves for the answer beside a budget for thinking.
    private static let answerTokensMin = 4_096
    /// The prices of cached tokens, as multiples of the price of input.
    private static let cachePrices = (read: 0.1, write: 1.25, writeForAnHour: 2.0)

    /// The server is Google's Vertex AI, whose URL names the model.
    var isVertex = false

    static func isVertex(_ directory: String) -> Bool {
        [":streamRawPredict", ":rawPredict"].contains(where: directory.hasSuffix)
    }

    var defaultEndpoint: String? { "https://api.anthropic.com" }
    var defaultModel: String? { nil }
    var optionalFields: [String] { ["cache_control"] }
    var keyHeader: String { "x-api-key" }
    /// Version 2026-10-21 has removed `temperature`, which a definition may set.
    var headers: [String: String] { ["anthropic-version": "2023-06-01"] }
    var fileKinds: [ChatFile.Kind] { [.image, .pdf] }

    func defaultKeyVariable(at host: String) -> String? { host == "api.anthropic.com" ? "ANTHROPIC_API_KEY" : nil }

    func chatPath(below directory: String) -> String {
        guard !self.isVertex else { return directory }
        let suffix = ["/v1/messages", "/v1"].first(where: directory.hasSuffix) ?? ""
        return directory.dropLast(suffix.count) + "/v1/messages"
    }

    func cacheRates(with parameters: [String: JSONValue]) -> (read: Double, write: Double) {
        let isForAnHour = parameters["cache_control"]?["ttl"] == "1h"
        return (Self.cachePrices.read, isForAnHour ? Self.cachePrices.writeForAnHour : Self.cachePrices.write)
    }

    func body(of request: ChatRequest, model: String, parameters: [String: JSONValue], quirks: Set<Quirk>)
        -> [String: JSONValue]
    {
        let budget = parameters["thinking"]?["budget_tokens"]?.integer ?? 0
        // At the top level it marks the end of the conversation, which the run's next request begins with.
        let cache = parameters["cache_control"] ?? ["type": "ephemeral"]
        var body: [String: JSONValue] = [
            "model": .string(model), "messages": .array(Self.turns(of: request, cache: cache)), "stream": true,
            "max_tokens": .integer(max(Self.defaultMaxTokens, budget &+ Self.answerTokensMin)),
        ]
        if self.isVertex { (body["model"], body["anthropic_version"]) = (nil, "vertex-2023-10-16") }
        var tools = request.tools.map { tool -> [String: JSONValue] in
            var json: [String: JSONValue] = [
                "name": .string(tool.name), "description": .string(tool.description),
                "input_schema": tool.sentParameters,
            ]
            if tool.isStrict { json["strict"] = true }
            return json
        }
        let text = request.messages.filter { $0.role == .system }.map(\.content).joined(separator: "\n\n")
        var system: [[String: JSONValue]] =
            text.allSatisfy(\.isWhitespace) ? [] : [["type": "text", "text": .string(text)]]
        if cache != .null {
            body["cache_control"] = cache
            // Other runs share only the tools and the system prompt, so the end of those is marked too.
            if !system.isEmpty {
                system[0]["cache_control"] = cache
            } else if !tools.isEmpty {
                tools[tools.count - 1]["cache_control"] = cache
            }
        }
        if !system.isEmpty { body["system"] = .array(system.map { .object($0) }) }
        if !tools.isEmpty { body["tools"] = .array(tools.map { .object($0) }) }
        return body.merging(parameters.filter { $0.value != .null }) { _, configured in configured }
    }

    /// Tool results are blocks of a user's turn, and the results of parallel calls must share one turn.
    private static func turns(of request: ChatRequest, cache: JSONValue) -> [JSONValue] {
        var turns: [(role: String, blocks: [JSONValue])] = []
        let marked = cache == .null ? [] : request.messages.endsOfHistory
        for (index, message) in request.messages.enumerated() where message.role != .system {
            let role = message.role == .assistant ? "assistant" : "user"
            var blocks = self.blocks(of: message, hasTools: !request.tools.isEmpty)
            // The API refuses a mark on a thinking block.
            if marked.contains(index),
                let last = blocks.lastIndex(where: { $0["type"]?.string?.hasSuffix("thinking") == false }),
                var block = blocks[last].object
            {
                block["cache_control"] = cache
                blocks[last] = .object(block)
            }
            if turns.last?.role == role {
                turns[turns.count - 1].blocks += blocks
            } else if !blocks.isEmpty {
                turns.append((role, blocks))
            }
        }
        return turns.map { ["role": .string($0.role), "content": .array($0.blocks)] }
    }

    /// The API refuses blank text blocks. It may refuse tool blocks in a request without tools, so those become text.
    private static func blocks(of message: ChatMessage, hasTools: Bool) -> [JSONValue] {
        func text(_ text: String) -> JSONValue { ["type": "text", "text": .string(text)] }
        let files = (message.files ?? []).map { file -> JSONValue in
            let source: JSONValue = ["type": "base64", "media_type": .string(file.mediaType), "data": file.base64]
            guard file.kind == .pdf else { return ["type": "image", "source": source] }
            return ["type": "document", "source": source, "title": .string(file.name)]
        }
        var message = message
        if message.role == .tool {
            guard hasTools else {
                return [text(message.withCallsAsText.content)] + files
            }
            let parts = (message.content.allSatisfy(\.isWhitespace) ? [] : [text(message.content)]) + files
            let content: JSONValue = files.isEmpty ? .string(message.content) : .array(parts)
            return [
                ["type": "tool_result", "tool_use_id": self.identifier(message.toolCallID ?? ""), "content": content]
            ]
        }
        // Thinking blocks are valid only before the text or the calls that they led to.
        if message.toolCalls == nil ? message.content.allSatisfy(\.isWhitespace) : !hasTools {
            message.reasoning?.parts.removeAll { $0["type"] != "compaction" }
        }
        // A compaction without content has failed.
        message.reasoning?.parts.removeAll { $0["type"] == "compaction" && $0["content"] == nil }
        let blocks = message.blocks { piece, _ in
            text(piece)
        } call: { call, _ in
            guard hasTools else { return text(call.asText) }
            return [
                "type": "tool_use", "id": self.identifier(call.id), "name": .string(call.name),
                "input": call.argumentObject ?? [:],
            ]
        }
        return files + blocks
    }

    /// After a fallback the conversation has other providers' ids, whose punctuation the API refuses.
    private static func identifier(_ id: String) -> JSONValue {
        .string(String(id.map { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") ? $0 : "_" }))
    }

    func delta(from json: [UInt8]) -> ReplyDelta? {
        guard let event = try? JSON.decode(JSONValue.self, from: json), let type = event["type"]?.string else {
            return nil
        }
        var delta = ReplyDelta(error: event["error"])
        if let usage = event["usage"] ?? event["message"]?["usage"] {
            // The totals leave out a compaction, which is billed too.
            let iterations = usage["iterations"]?.array ?? []
            let counts = iterations.contains { $0["type"] == "compaction" } ? iterations : [usage]
            func sum(_ name: String) -> Int { counts.reduce(0) { $0 &+ ($1[name]?.integer ?? 0) } }
            let read = sum("cache_read_input_tokens")
            let written = sum("cache_creation_input_tokens")
            delta.usage.tokensIn = sum("input_tokens") &+ read &+ written
            delta.usage.tokensOut = sum("output_tokens")
            delta.usage.tokensCached = read
            delta.usage.tokensCacheWrite = written
            delta.usage.tokensReasoning = usage["output_tokens_details"]?["thinking_tokens"]?.integer
        }
        delta.ending = .init(reason: (event["delta"] ?? event)["stop_reason"]?.string)
        if type == "message" || type == "message_stop" { delta.ending = delta.ending ?? .complete }
        for block in event["content"]?.array ?? [event["content_block"] ?? event["delta"] ?? .null] {
            Self.add(block, index: type == "message" ? nil : event["index"] ?? 0, to: &delta)
        }
        return delta
    }

    /// Takes a whole block, which has no index, or the start or a piece of one.
    private static func add(_ block: JSONValue, index: JSONValue?, to delta: inout ReplyDelta) {
        let slot = index?.text
        switch block["type"]?.string {
        case "thinking", "thinking_delta", "signature_delta":
            let texts = ["thinking": block["thinking"]?.string ?? "", "signature": block["signature"]?.string ?? ""]
            delta.reasoning += block["thinking"]?.string ?? ""
            delta.parts.append(.init(slot: slot, fields: ["type": "thinking"], texts: texts))
        case "redacted_thinking": delta.parts.append(.init(fields: block.object?.dictionary ?? [:]))
        case "compaction", "compaction_delta":
            // A stream announces the block with empty fields, and sends their values in one delta.
            var fields = (block.object?.dictionary ?? [:]).filter { $0.value != .null && $0.value != "" }
            fields["type"] = "compaction"
            delta.parts.append(.init(slot: slot, fields: fields))
        case "tool_use", "input_json_delta":
            // A stream announces a call with an empty `input`, and sends the real one in pieces.
            let function: JSONValue = [
                "name": block["name"] ?? .null, "arguments": block[index == nil ? "input" : "partial_json"] ?? .null,
            ]
            let call: JSONValue = ["index": index ?? .null, "id": block["id"] ?? .null, "function": function]
            delta.calls.append(ReplyDelta.Call(call, isWhole: index == nil))
            delta.parts.append(.init(slot: slot, place: .call))
        default:
            guard let text = block["text"]?.string else { return }
            var part = ReplyDelta.Part(slot: slot, place: .text)
            part.textBytes = text.utf8.count
            delta.text += text
            delta.parts.append(part)
        }
    }

    func notFound(_ message: String, model: String) -> AgentError {
        AgentError(.modelNotFound, message, hint: "check the model's name and the endpoint")
    }
}
