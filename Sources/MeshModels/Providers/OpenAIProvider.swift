internal import MeshAPI

/// OpenAI's chat completions API, and the dialects of the servers that imitate it.
struct OpenAIProvider: Provider {
    static let openAI = Self(defaultEndpoint: "https://api.openai.com/v1", defaultModel: "gpt-4o-mini")
    static let azure = Self(keyHeader: "api-key", defaultDirectory: "/openai/v1")

    var defaultEndpoint: String?
    var defaultModel: String?
    var keyHeader = "Authorization"
    /// The path of an endpoint that has none.
    var defaultDirectory = "/v1"
    var optionalFields: [String] { ["stream_options", "response_format"] }

    /// OpenAI's key is not sent to any other server unless the definition says so.
    func defaultKeyVariable(at host: String) -> String? { host == "api.openai.com" ? "OPENAI_API_KEY" : nil }

    func chatPath(below directory: String) -> String {
        let suffix = "/chat/completions"
        return directory.hasSuffix(suffix)
            ? directory : (directory.isEmpty ? self.defaultDirectory : directory) + suffix
    }

    func body(of request: ChatRequest, model: String, parameters: [String: JSONValue]) -> [String: JSONValue] {
        var body: [String: JSONValue] = [
            "model": .string(model), "messages": .array(request.messages.map(Self.json)), "stream": true,
            "stream_options": ["include_usage": true],
        ]
        if !request.tools.isEmpty {
            body["tools"] = .array(request.tools.map(\.functionJSON))
        } else if let schema = request.responseSchema {
            body["response_format"] = ["type": "json_schema", "json_schema": ["name": "answer", "schema": schema]]
        }
        return body.merging(parameters) { _, configured in configured }.filter { $0.value != .null }
    }

    private static func json(_ message: ChatMessage) -> JSONValue {
        var json: [String: JSONValue] = ["role": .string(message.role.rawValue), "content": .string(message.content)]
        json["tool_call_id"] = message.toolCallID.map(JSONValue.string)
        if let calls = message.toolCalls, !calls.isEmpty {
            json["tool_calls"] = .array(
                calls.map { call in
                    let arguments = call.argumentObject == nil ? "{}" : call.arguments
                    return [
                        "id": .string(call.id), "type": "function",
                        "function": ["name": .string(call.name), "arguments": .string(arguments)],
                    ]
                })
        }
        return .object(json)
    }

    /// A chunk of a stream, or a whole completion. Fields whose type varies between servers are `JSONValue`.
    private struct Chunk: Decodable {
        struct Choice: Decodable {
            var delta: Message?
            var message: Message?
            var finishReason: String?

            enum CodingKeys: String, CodingKey {
                case delta, message
                case finishReason = "finish_reason"
            }
        }

        struct Message: Decodable {
            var content: JSONValue?
            var refusal: String?
            var toolCalls: JSONValue?

            enum CodingKeys: String, CodingKey {
                case content, refusal
                case toolCalls = "tool_calls"
            }
        }

        var choices: [Choice]?
        var usage: JSONValue?
        var error: JSONValue?
    }

    func delta(from json: [UInt8]) -> ReplyDelta? {
        guard let chunk = try? JSON.decode(Chunk.self, from: json) else { return nil }
        var delta = ReplyDelta(
            tokensIn: chunk.usage?["prompt_tokens"]?.integer, tokensOut: chunk.usage?["completion_tokens"]?.integer,
            error: chunk.error)
        guard let choice = chunk.choices?.first else { return delta }
        let message = choice.delta ?? choice.message
        let parts = message?.content?.array?.compactMap { $0["text"]?.string }
        delta.text = (message?.content?.string ?? parts?.joined() ?? "") + (message?.refusal ?? "")
        let calls = message?.toolCalls.map { $0.array ?? [$0] } ?? []
        delta.calls = calls.map { ReplyDelta.Call($0, isWhole: choice.delta == nil) }
        delta.isLast = choice.finishReason?.isEmpty == false || (choice.delta == nil && choice.message != nil)
        delta.isTruncated = choice.finishReason == "length"
        delta.isFiltered = choice.finishReason == "content_filter"
        return delta
    }

    func notFound(_ message: String, model: String) -> AgentError {
        AgentError(
            .modelNotFound, message, hint: "check the model's name, and the endpoint, which usually ends in /v1")
    }
}
