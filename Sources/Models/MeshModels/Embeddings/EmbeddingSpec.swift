internal import MeshDocuments

/// The `embeddings` of a semantic memory or a RAG pipeline: one model at one server.
public struct EmbeddingSpec: Sendable, Decodable {
    /// The request and response formats.
    enum Format: Sendable { case openAI, ollama, textEmbeddingsInference }

    private static let openAIProviders = ["azure", "azure_openai", "llamacpp", "openai", "openai_compat", "vllm"]
    static let dimensionMax = 8_192

    let providerName: String
    public let model: String
    /// The length that the model's vectors must have, if the definition states it.
    let dimension: Int?
    let format: Format
    package let query: EmbeddingInput
    package let document: EmbeddingInput
    /// Nil for a model that the mesh serves.
    let endpoint: Endpoint?
    let access: ModelAccess
    let timeout: Duration
    let policy: RetryPolicy
    /// The price of a million tokens.
    let price: Double?

    public init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        let name =
            try fields.choice(
                "provider", among: Self.openAIProviders + Providers.served + ["hf", "ollama"],
                unsupported: ["sentence_transformer"]) ?? "ollama"
        let provider = Providers.all[name]
        self.providerName = name
        self.format = name == "ollama" ? .ollama : name == "hf" ? .textEmbeddingsInference : .openAI
        let prefixes = try fields.newer("prefix") { try fields.section("prefix") }
        let types = try fields.newer("input_type") { try fields.section("input_type") }
        guard types == nil || self.format == .openAI && !Providers.served.contains(name) else {
            throw fields.error("input_type", "is not a parameter of the provider \(name)", hint: "use 'prefix' instead")
        }
        self.query = try EmbeddingInput("query", prefixes: prefixes, types: types)
        self.document = try EmbeddingInput("document", prefixes: prefixes, types: types)
        let defaultModel = ["ollama": SuggestedModels.ollamaEmbeddings, "hf": "default", "llamacpp": "default"][name]
        self.model = try fields.optional("model") ?? defaultModel ?? fields.required("model")
        self.dimension = try fields.integer("dimension", in: 1...Self.dimensionMax)
        self.timeout = try fields.duration("timeout", in: .milliseconds(1) ... .seconds(3_600)) ?? .seconds(120)
        self.policy = try RetryPolicy(fields)
        self.price = try fields.newer("price") {
            guard let price = try fields.section("price") else { return nil }
            let input: Double = try price.required("input")
            guard (0...1e9).contains(input) else {
                throw price.error("input", "must be from 0 to 1000000000", hint: "give the price of a million tokens")
            }
            return input
        }
        guard !Providers.served.contains(name) else {
            self.endpoint = nil
            self.access = ModelAccess()
            return
        }
        let base: Endpoint =
            try fields.optional("endpoint") ?? provider?.defaultEndpoint.map { try Endpoint($0) }
            ?? fields.required("endpoint")
        // The embeddings route lies beside the chat route.
        let chat = provider?.chatPath(below: base.directory) ?? base.directory + "/chat"
        let (old, new) = self.format == .openAI ? ("chat/completions", "embeddings") : ("chat", "embed")
        self.endpoint = base.replacingPath(chat.dropLast(old.count) + new)
        self.access = try ModelAccess(fields, provider: provider, at: base)
    }

    /// How messages name this model.
    var label: String { "the embedding model '\(self.model.prefix(128))'" + (self.endpoint.map { " at \($0)" } ?? "") }
}

extension EmbeddingSpec: RetrievalModel {
    var task: RetrievalTask { .embedding }
}
