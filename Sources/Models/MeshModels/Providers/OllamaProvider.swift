internal import MeshAPI
internal import MeshRuns

/// Ollama's own API, `POST /api/chat`.
struct OllamaProvider: Provider {
    var api: ProviderAPI { .ollama }
    /// Parameters that are fields of the request. All others go into its `options`.
    private static let requestFields = ["format", "keep_alive", "think", "truncate", "shift"]

    var defaultEndpoint: String? { "http://localhost:11434" }
    var defaultModel: String? { SuggestedModels.ollamaDefault }
    var optionalFields: [String] { [] }
    var keyHeader: String { "Authorization" }
    var fileKinds: [ChatFile.Kind] { [.image] }
    var hasThinkTags: Bool { true }

    func defaultKeyVariable(at host: String) -> String? { nil }

    func chatPath(below directory: String) -> String {
        let suffix = ["/api/chat", "/api", "/v1"].first(where: directory.hasSuffix) ?? ""
        return directory.dropLast(suffix.count) + "/api/chat"
    }

    func body(of request: ChatRequest, model: String, parameters: [String: JSONValue], quirks: Set<Quirk>)
        -> [String: JSONValue]
    {
        var body: [String: JSONValue] = [
            "model": .string(model), "messages": .array(request.messages.map(Self.json)), "stream": true,
            // Otherwise Ollama silently drops the oldest messages when the prompt or the answer fills the context.
            "truncate": false, "shift": false,
        ]
        if request.tools.isEmpty {
            body["format"] = request.responseSchema
        } else {
            body["tools"] = .array(request.tools.map(\.functionJSON))
        }
        var options = parameters["options"]?.object?.dictionary ?? [:]
        for (key, value) in parameters where key != "options" && value != .null {
            if Self.requestFields.contains(key) { body[key] = value } else { options[key] = value }
        }
        if let limit = options.removeValue(forKey: "max_tokens") {
            options["num_predict"] = options["num_predict"] ?? limit
        }
        if !options.isEmpty { body["options"] = .object(options) }
        return body
    }

    /// The parameters of a chat completion under Ollama's own names.
    static func parameters(fromOpenAI given: [String: JSONValue]) -> [String: JSONValue] {
        var parameters = given
        if let limit = parameters.removeValue(forKey: "max_completion_tokens") { parameters["max_tokens"] = limit }
        if let stop = parameters["stop"], stop.string != nil { parameters["stop"] = [stop] }
        let nested = parameters.removeValue(forKey: "reasoning")?["effort"]
        if let effort = parameters.removeValue(forKey: "reasoning_effort") ?? nested {
            parameters["think"] = effort == "none" ? false : effort
        }
        if let format = parameters.removeValue(forKey: "response_format") {
            parameters["format"] = format["type"] == "json_object" ? "json" : format["json_schema"]?["schema"]
        }
        return parameters
    }

    private static func json(_ message: ChatMessage) -> JSONValue {
        var json: [String: JSONValue] = ["role": .string(message.role.rawValue), "content": .string(message.content)]
        json["tool_name"] = message.toolName.map(JSONValue.string)
        json["tool_call_id"] = message.toolCallID.map(JSONValue.string)
        json["images"] = message.files.map { .array($0.map(\.base64)) }
        json["thinking"] = message.reasoning?.parts.first?["thinking"]
        if let calls = message.toolCalls, !calls.isEmpty {
            json["tool_calls"] = .array(
                calls.map {
                    [
                        "id": .string($0.id),
                        "function": ["name": .string($0.name), "arguments": $0.argumentObject ?? [:]],
                    ]
                })
        }
        return .object(json)
    }

    private struct Line: Decodable {
        struct Message: Decodable {
            var content: String?
            var thinking: String?
            var toolCalls: [JSONValue]?

            enum CodingKeys: String, CodingKey {
                case content, thinking
                case toolCalls = "tool_calls"
            }
        }

        var message: Message?
        var done: Bool?
        var doneReason: String?
        var tokensIn: Int?
        var tokensOut: Int?
        var error: JSONValue?

        enum CodingKeys: String, CodingKey {
            case message, done, error
            case doneReason = "done_reason"
            case tokensIn = "prompt_eval_count"
            case tokensOut = "eval_count"
        }
    }

    func delta(from json: [UInt8]) -> ReplyDelta? {
        guard let line = try? JSON.decode(Line.self, from: json) else { return nil }
        var delta = ReplyDelta(
            text: line.message?.content ?? "", reasoning: line.message?.thinking ?? "",
            calls: (line.message?.toolCalls ?? []).map { .init($0, isWhole: true) },
            usage: Usage(tokensIn: line.tokensIn ?? 0, tokensOut: line.tokensOut ?? 0), error: line.error)
        if !delta.reasoning.isEmpty { delta.parts = [.init(slot: "thinking", texts: ["thinking": delta.reasoning])] }
        if line.done == true { delta.ending = .init(reason: line.doneReason) ?? .complete }
        return delta
    }

    func notFound(_ message: String, model: String) -> AgentError {
        AgentError(
            "model_ollama_chat_404", message,
            hint: "run 'ollama pull \(model.prefix(128))' there, and check that the endpoint is an Ollama server")
    }
}
