internal import MeshAPI

/// Anthropic's Messages API, `POST /v1/messages`.
struct AnthropicProvider: Provider {
    /// The API requires a limit.
    private static let defaultMaxTokens = 4096

    var defaultEndpoint: String? { "https://api.anthropic.com" }
    var defaultModel: String? { nil }
    var optionalFields: [String] { [] }
    var keyHeader: String { "x-api-key" }
    var headers: [String: String] { ["anthropic-version": "2023-06-01"] }

    func defaultKeyVariable(at host: String) -> String? { host == "api.anthropic.com" ? "ANTHROPIC_API_KEY" : nil }

    func chatPath(below directory: String) -> String {
        let suffix = ["/v1/messages", "/v1"].first(where: directory.hasSuffix) ?? ""
        return directory.dropLast(suffix.count) + "/v1/messages"
    }

    func body(of request: ChatRequest, model: String, parameters: [String: JSONValue]) -> [String: JSONValue] {
        var body: [String: JSONValue] = [
            "model": .string(model), "messages": .array(Self.turns(of: request)), "stream": true,
            "max_tokens": .integer(Self.defaultMaxTokens),
        ]
        let system = request.messages.filter { $0.role == .system }.map(\.content).joined(separator: "\n\n")
        if !system.isEmpty { body["system"] = .string(system) }
        if !request.tools.isEmpty {
            body["tools"] = .array(
                request.tools.map {
                    ["name": .string($0.name), "description": .string($0.description), "input_schema": $0.parameters]
                })
        }
        return body.merging(parameters.filter { $0.value != .null }) { _, configured in configured }
    }

    /// Tool results are blocks of a user's turn, and the results of parallel calls must share one turn.
    private static func turns(of request: ChatRequest) -> [JSONValue] {
        var turns: [(role: String, blocks: [JSONValue])] = []
        for message in request.messages where message.role != .system {
            let role = message.role == .assistant ? "assistant" : "user"
            let blocks = self.blocks(of: message, hasTools: !request.tools.isEmpty)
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
        if message.role == .tool {
            guard hasTools else { return [text("Result of \(message.toolName ?? "the tool"): \(message.content)")] }
            let id = self.identifier(message.toolCallID ?? "")
            return [["type": "tool_result", "tool_use_id": id, "content": .string(message.content)]]
        }
        let calls = (message.toolCalls ?? []).map { call -> JSONValue in
            guard hasTools else { return text("Called \(call.name) with \(call.arguments)") }
            return [
                "type": "tool_use", "id": self.identifier(call.id), "name": .string(call.name),
                "input": call.argumentObject ?? [:],
            ]
        }
        return (message.content.allSatisfy(\.isWhitespace) ? [] : [text(message.content)]) + calls
    }

    /// After a fallback the conversation has other providers' ids, whose punctuation the API refuses.
    private static func identifier(_ id: String) -> JSONValue {
        .string(String(id.map { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") ? $0 : "_" }))
    }

    func delta(from json: [UInt8]) -> ReplyDelta? {
        guard let event = try? JSON.decode(JSONValue.self, from: json), let type = event["type"]?.string else {
            return nil
        }
        var delta = ReplyDelta(isLast: type == "message" || type == "message_stop", error: event["error"])
        let usage = event["usage"] ?? event["message"]?["usage"]
        if let fresh = usage?["input_tokens"]?.integer {
            let cached = ["cache_creation_input_tokens", "cache_read_input_tokens"].compactMap { usage?[$0]?.integer }
            delta.tokensIn = cached.reduce(fresh, &+)
        }
        delta.tokensOut = usage?["output_tokens"]?.integer
        let reason = (event["delta"] ?? event)["stop_reason"]?.string
        delta.isTruncated = reason == "max_tokens" || reason == "model_context_window_exceeded"
        delta.isFiltered = reason == "refusal"

        let isWhole = type == "message"
        for block in event["content"]?.array ?? [event["content_block"] ?? event["delta"] ?? .null] {
            delta.text += block["text"]?.string ?? ""
            guard block["type"] == "tool_use" || block["type"] == "input_json_delta" else { continue }
            // A stream announces a call with an empty `input`, and sends the real one in pieces.
            let function: JSONValue = [
                "name": block["name"] ?? .null, "arguments": block[isWhole ? "input" : "partial_json"] ?? .null,
            ]
            let call: JSONValue = ["index": event["index"] ?? .null, "id": block["id"] ?? .null, "function": function]
            delta.calls.append(ReplyDelta.Call(call, isWhole: isWhole))
        }
        return delta
    }

    func notFound(_ message: String, model: String) -> AgentError {
        AgentError(.modelNotFound, message, hint: "check the model's name and the endpoint")
    }
}
