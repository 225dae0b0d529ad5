internal import MeshAPI

/// The wire format of one kind of model server.
protocol Provider: Sendable {
    var defaultEndpoint: String? { get }
    var defaultModel: String? { get }
    /// Top-level fields that are dropped from the request if the server refuses them by name.
    var optionalFields: [String] { get }
    /// The header that carries the key.
    var keyHeader: String { get }
    /// Further headers of every request.
    var headers: [String: String] { get }

    /// The variable that holds the key if the definition names none.
    func defaultKeyVariable(at host: String) -> String?
    /// `directory` is the path of the configured endpoint, without a trailing slash.
    func chatPath(below directory: String) -> String
    func body(of request: ChatRequest, model: String, parameters: [String: JSONValue]) -> [String: JSONValue]
    /// Decodes one JSON object of the response. Nil if the bytes are not such an object.
    func delta(from json: [UInt8]) -> ReplyDelta?
    /// The error for the status 404, whose message is `message`.
    func notFound(_ message: String, model: String) -> AgentError
}

extension Provider {
    var headers: [String: String] { [:] }
}

enum Providers {
    static let all: [String: any Provider] = [
        "openai_compat": OpenAIProvider.openAI,
        "openai": OpenAIProvider.openAI,
        "azure": OpenAIProvider.azure,
        "azure_openai": OpenAIProvider.azure,
        "vllm": OpenAIProvider(defaultEndpoint: "http://localhost:8000"),
        "llamacpp": OpenAIProvider(defaultEndpoint: "http://localhost:8080", defaultModel: "default"),
        "hf_tgi": OpenAIProvider(defaultEndpoint: "http://localhost:8080", defaultModel: "tgi"),
        "ollama": OllamaProvider(),
        "anthropic": AnthropicProvider(),
        "mesh": OpenAIProvider(),
        "onnx": OpenAIProvider(),
    ]
    /// Their `model` names a `kind: Model`.
    static let served = ["mesh", "onnx"]
    static let unsupported = ["litellm", "centinela"]
}

extension ToolDescription {
    /// The form that OpenAI and Ollama share.
    var functionJSON: JSONValue {
        [
            "type": "function",
            "function": [
                "name": .string(self.name), "description": .string(self.description), "parameters": self.parameters,
            ],
        ]
    }
}

extension ToolCall {
    /// Nil if the arguments are broken. Servers parse the calls in a conversation, and would refuse it.
    var argumentObject: JSONValue? {
        (try? JSON.decode(JSONValue.self, from: self.arguments.utf8))?.object.map(JSONValue.object)
    }
}
