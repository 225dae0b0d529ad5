internal import MeshAPI
internal import MeshDocuments

/// An agent's `spec.model`: the models to try, in order.
public struct ModelSpec: Sendable, Decodable {
    private static let candidatesMax = 8
    private static let strategies = [
        "cost_optimized", "latency_optimized", "quality_first", "round_robin", "capability_match",
    ]

    let candidates: [ModelCandidate]

    /// Replaces the keys of these models in a text. Placeholders such as "none" are too short to count as keys.
    public func redactingKeys(in text: String) -> String {
        let keys = self.candidates.compactMap { try? $0.keySource?.read() }.filter { $0.value.utf8.count >= 12 }
        return keys.reduce(text) { String(decoding: $1.redact(Array($0.utf8), parts: false), as: UTF8.self) }
    }

    public init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        try fields.refuseUnsupported("roles", "extra")
        if let group = try fields.section("default") {
            for key in ["primary", "fallback", "routing"] where try fields.has(key) {
                throw fields.error(key, "cannot be combined with 'default'", hint: "keep one of the two forms")
            }
            self.candidates = try group.required("candidates")
            guard 1...Self.candidatesMax ~= self.candidates.count else {
                throw group.error("candidates", "must list 1 to \(Self.candidatesMax) models")
            }
            _ = try group.choice("strategy", among: Self.strategies)
        } else {
            self.candidates = [try fields.required("primary"), try fields.optional("fallback")].compactMap { $0 }
            let routing = try fields.section("routing")
            _ = try routing?.choice("strategy", among: Self.strategies)
            _ = try routing?.duration("health_check_interval", in: .zero ... .seconds(86400))
        }
    }
}

/// One model at one server.
struct ModelCandidate: Sendable, Decodable {
    private static let reservedParameters = ["model", "messages", "stream", "tools", "n"]

    let providerName: String
    let provider: any Provider
    let model: String
    /// The URL that chat requests are sent to.
    let endpoint: Endpoint
    let keySource: APIKey.Source?
    let parameters: [String: JSONValue]
    /// The longest wait for the start of the answer, and for each further part.
    let timeout: Duration
    let retriesMax: Int

    init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        try fields.refuseUnsupported("providerRef", "context_window")
        let names = Providers.all.keys.sorted()
        self.providerName =
            try fields.choice("provider", among: names, unsupported: Providers.unsupported)
            ?? fields.choice("source", among: names, unsupported: Providers.unsupported) ?? "openai_compat"
        guard let provider = Providers.all[self.providerName] else { preconditionFailure("an unlisted provider") }
        self.provider = provider
        self.model = try fields.optional("model") ?? provider.defaultModel ?? fields.required("model")
        guard !self.model.isEmpty else { throw fields.error("model", "must not be empty") }
        let base: Endpoint =
            try fields.optional("endpoint") ?? provider.defaultEndpoint.map { try Endpoint($0) }
            ?? fields.required("endpoint")
        self.endpoint = base.replacingPath(provider.chatPath(below: base.directory))
        self.keySource =
            try APIKey.Source(in: fields) ?? provider.defaultKeyVariable(at: base.host).map { .environment($0) }
        self.timeout = try fields.duration("timeout", in: .milliseconds(1) ... .seconds(86400)) ?? .seconds(120)
        self.retriesMax = try fields.integer("max_retries", in: 0...20) ?? 3

        var parameters: [String: JSONValue] = try fields.optional("parameters") ?? [:]
        for key in Self.reservedParameters + ["api_key"] where parameters[key] != nil {
            throw decoder.error("cannot be set as a parameter", at: ["parameters", key], hint: "remove it")
        }
        for key in ["temperature", "max_tokens"] {
            let shorthand = try fields.optional(key, as: JSONValue.self)
            parameters[key] = parameters[key] ?? shorthand
        }
        self.parameters = parameters
    }

    /// How messages name this model.
    var label: String { "\(self.providerName) model '\(self.model.prefix(128))' at \(self.endpoint)" }
}
