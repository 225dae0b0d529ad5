internal import MeshAPI
package import MeshDocuments

/// The `reranking` of a RAG pipeline: one model behind the `/rerank` API of Cohere, Jina, vLLM and llama.cpp.
package struct RerankerSpec: Sendable, Decodable {
    /// `cross_encoder` is Astromesh's name, and stands for any server.
    private static let providers = ["cohere", "cross_encoder", "jina", "llamacpp", "mesh", "vllm"]
    private static let hosted = ["cohere": "https://api.cohere.com", "jina": "https://api.jina.ai"]

    private let isEnabled: Bool
    let model: String
    /// How many passages a search returns.
    package let results: Int?
    let endpoint: Endpoint?
    let access: ModelAccess
    let timeout: Duration
    let policy: RetryPolicy
    /// The prices of a million tokens and of one request.
    let price: (input: Double, request: Double)?

    /// Nil if the pipeline with this `spec` does not rerank.
    package static func read(in spec: FieldReader) throws -> RerankerSpec? {
        guard let given = try spec.optional("reranking", as: JSONValue.self), !given.asksForNothing else { return nil }
        if spec.isLenient {
            guard given["enabled"]?.bool != false else { return nil }
            // A stored file may have any such section. It must neither fail nor send its passages to a provider.
            let hasServer = given["endpoint"]?.string != nil || given["provider"]?.string == "mesh"
            guard given["enabled"]?.bool == true, hasServer else {
                let keys = (given.object ?? [:]).map { String($0.key.prefix(64)) }.sorted().joined(separator: ", ")
                spec.warn(
                    "reranking",
                    "is ignored with all its fields (\(keys)); to rerank, give it 'enabled: true' and either the "
                        + "'endpoint' of a /rerank API or 'provider: mesh'")
                return nil
            }
        }
        let reranker = try spec.newer("reranking") { try spec.optional("reranking", as: RerankerSpec.self) }
        return reranker?.isEnabled == true ? reranker : nil
    }

    package init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        self.isEnabled = try fields.optional("enabled", as: Bool.self) ?? true
        let name = try fields.choice("provider", among: Self.providers) ?? "cross_encoder"
        let provider = Providers.all[name]
        self.model = try fields.optional("model", as: String.self) ?? provider?.defaultModel ?? fields.required("model")
        self.results = try fields.integer("top_k", in: 1...100)
        self.timeout = try fields.duration("timeout", in: .milliseconds(1) ... .seconds(3_600)) ?? .seconds(120)
        self.policy = try RetryPolicy(fields)
        if let price = try fields.section("price") {
            self.price = (try Self.amount("input", in: price), try Self.amount("request", in: price))
        } else {
            self.price = nil
        }
        guard name != "mesh" else {
            self.endpoint = nil
            self.access = ModelAccess()
            return
        }
        let standard: String? = Self.hosted[name] ?? provider?.defaultEndpoint
        let stated = try fields.optional("endpoint", as: Endpoint.self)
        guard let base = try stated ?? standard.map({ try Endpoint($0) }) else {
            throw fields.error(
                "endpoint", "is missing",
                hint: "name a server that has the /rerank API, or serve the model and use 'provider: mesh'")
        }
        let directory = base.directory.isEmpty ? (name == "cohere" ? "/v2" : "/v1") : base.directory
        self.endpoint = base.replacingPath(directory.hasSuffix("/rerank") ? directory : directory + "/rerank")
        self.access = try ModelAccess(fields, provider: nil, at: base)
    }

    private static func amount(_ key: String, in price: FieldReader) throws -> Double {
        let amount = try price.optional(key, as: Double.self) ?? 0
        guard (0...1e9).contains(amount) else { throw price.error(key, "must be from 0 to 1000000000") }
        return amount
    }
}

extension RerankerSpec: RetrievalModel {
    var task: RetrievalTask { .reranking }
    var label: String { "the reranker '\(self.model.prefix(128))'" + (self.endpoint.map { " at \($0)" } ?? "") }
}

extension JSONValue {
    /// Whether this `reranking` is empty or off, which every file may say.
    fileprivate var asksForNothing: Bool {
        let empty: [JSONValue] = [.null, false, [], ""]
        return self.object?.values.allSatisfy { $0.asksForNothing } ?? empty.contains(self)
    }
}
