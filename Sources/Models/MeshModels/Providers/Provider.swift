internal import MeshAPI
internal import MeshRuns

/// The wire format of one kind of model server.
protocol Provider: Sendable {
    var api: ProviderAPI { get }
    var defaultEndpoint: String? { get }
    var defaultModel: String? { get }
    /// Top-level fields that are dropped from the request if the server refuses them by name.
    var optionalFields: [String] { get }
    /// The header that carries the key.
    var keyHeader: String { get }
    /// Further headers of every request.
    var headers: [String: String] { get }
    /// The files that the format has a form for.
    var fileKinds: [ChatFile.Kind] { get }
    /// The server may leave the reasoning in the text, between tags.
    var hasThinkTags: Bool { get }

    /// The variable that holds the key if the definition names none.
    func defaultKeyVariable(at host: String) -> String?
    /// `directory` is the path of the configured endpoint, without a trailing slash.
    func chatPath(below directory: String) -> String
    /// The messages have only files of `fileKinds`, and only this model's reasoning. A null parameter removes a field.
    func body(of request: ChatRequest, model: String, parameters: [String: JSONValue], quirks: Set<Quirk>)
        -> [String: JSONValue]
    /// The usual prices of reading and writing the prompt cache, as multiples of the price of input.
    func cacheRates(with parameters: [String: JSONValue]) -> (read: Double, write: Double)
    /// Decodes one JSON object of the response. Nil if the bytes are not such an object.
    func delta(from json: [UInt8]) -> ReplyDelta?
    /// The error for the status 404, whose message is `message`.
    func notFound(_ message: String, model: String) -> AgentError
}

enum ProviderAPI: Equatable {
    case chatCompletions(OpenAIProvider)
    case responses, ollama, anthropic
}

extension Provider {
    var headers: [String: String] { [:] }
    var hasThinkTags: Bool { false }

    func cacheRates(with parameters: [String: JSONValue]) -> (read: Double, write: Double) { (1, 1) }
}

enum Providers {
    static let all: [String: any Provider] = [
        "openai_compat": OpenAIProvider.openAI,
        "openai": OpenAIProvider.openAI,
        "openai_responses": ResponsesProvider(server: .openAI),
        "azure": OpenAIProvider.azure,
        "azure_openai": OpenAIProvider.azure,
        "vllm": OpenAIProvider(defaultEndpoint: "http://localhost:8000"),
        "llamacpp": OpenAIProvider(defaultEndpoint: "http://localhost:8080", defaultModel: "default"),
        "hf_tgi": OpenAIProvider(defaultEndpoint: "http://localhost:8080", defaultModel: "tgi"),
        "huggingface": OpenAIProvider(defaultEndpoint: "http://localhost:8080", defaultModel: "tgi"),
        "ollama": OllamaProvider(),
        "anthropic": AnthropicProvider(),
        "mesh": OpenAIProvider(),
        "onnx": OpenAIProvider(),
    ]
    /// Their `model` names a `kind: Model`.
    static let served = ["mesh", "onnx"]
    /// LiteLLM names their models like `anthropic/NAME`.
    static let throughLiteLLM: [Substring] = ["anthropic", "ollama", "openai"]
    static let unsupported = ["litellm", "centinela"]
}

extension ToolDescription {
    /// The form that OpenAI and Ollama share.
    var functionJSON: JSONValue {
        var function: JSONObject = [
            "name": .string(self.name), "description": .string(self.description), "parameters": self.sentParameters,
        ]
        if self.isStrict { function["strict"] = true }
        return ["type": "function", "function": .object(function)]
    }
}

extension ToolCall {
    /// Nil if the arguments are broken. Servers parse the calls in a conversation, and would refuse it.
    var argumentObject: JSONValue? {
        (try? JSON.decode(JSONValue.self, from: self.arguments.utf8))?.object.map(JSONValue.object)
    }

    var argumentText: String { self.argumentObject == nil ? "{}" : self.arguments }
    /// Stands for the call where a request cannot have one.
    var asText: String { "Called \(self.name) with \(self.arguments)" }
}

extension ChatMessage {
    /// For a server that takes calls and results only in a request with tools.
    var withCallsAsText: ChatMessage {
        guard self.role != .tool else {
            return ChatMessage(.user, "Result of \(self.toolName ?? "the tool"): \(self.content)", files: self.files)
        }
        guard let calls = self.toolCalls else { return self }
        var message = ChatMessage(self.role, self.content)
        for call in calls { message.append(call.asText) }
        return message
    }

    /// The reasoning, text and calls in the order in which the model wrote them. Blank text is left out.
    ///
    /// The closures get the part that marks the place, if there is one.
    func blocks(text: (String, JSONValue?) -> JSONValue, call: (ToolCall, JSONValue?) -> JSONValue) -> [JSONValue] {
        let parts = self.reasoning?.parts ?? []
        var rest = Array(self.content.utf8)[...]
        var calls = (self.toolCalls ?? [])[...]
        // A guardrail may have changed the text.
        let isOriginal = parts.reduce(0) { $0 &+ ($1["bytes"]?.integer ?? 0) } == rest.count
        var blocks: [JSONValue] = []
        func addText(bytes: Int, at place: JSONValue?) {
            let piece = String(decoding: rest.prefix(bytes), as: UTF8.self)
            rest = rest.dropFirst(bytes)
            if !piece.allSatisfy(\.isWhitespace) { blocks.append(text(piece, place)) }
        }
        for part in parts {
            switch part["place"]?.string.flatMap(ReplyDelta.Part.Place.init) {
            case .text: addText(bytes: isOriginal ? max(0, part["bytes"]?.integer ?? 0) : rest.count, at: part)
            case .call: if let next = calls.popFirst() { blocks.append(call(next, part)) }
            case nil: blocks.append(part)
            }
        }
        addText(bytes: rest.count, at: nil)
        return blocks + calls.map { call($0, nil) }
    }
}
