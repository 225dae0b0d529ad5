internal import MeshAPI
internal import MeshDocuments
internal import MeshRuns

/// An agent's `spec.model`: its models, by role.
public struct ModelSpec: Sendable, Decodable {
    private static let rolesMax = 32

    /// For every role that has no models of its own.
    let standard: ModelGroup
    let roles: [String: ModelGroup]

    /// OpenAI's API answers a conversation that ends with an answer. Others extend that text, or refuse it.
    package var answersAfterAnswer: Bool {
        ([self.standard] + self.roles.values).flatMap(\.candidates).allSatisfy {
            $0.providerName.hasPrefix("openai") || $0.providerName.hasPrefix("azure")
        }
    }

    public func hasRole(_ role: String) -> Bool { role == "default" || self.roles[role] != nil }

    public init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        try fields.ignoreUnsupported("extra")
        if let group = try fields.optional("default", as: ModelGroup.self) {
            for key in ["primary", "fallback", "routing"] where try fields.has(key) {
                throw fields.error(key, "cannot be combined with 'default'", hint: "keep one of the two forms")
            }
            self.standard = group
        } else {
            let candidates: [Tolerated<ModelCandidate>?] = [
                try fields.required("primary", as: Tolerated<ModelCandidate>.self), try fields.optional("fallback"),
            ]
            let routing = try fields.section("routing")
            self.standard = try ModelGroup(candidates.compactMap { $0 }, strategyIn: routing)
            _ = try routing?.duration("health_check_interval", in: .zero ... .seconds(86400))
        }
        self.roles = try fields.optional("roles") ?? [:]
        guard self.roles.count <= Self.rolesMax else {
            throw fields.error("roles", "must have at most \(Self.rolesMax) roles")
        }
        guard self.roles["default"] == nil else {
            throw decoder.error("is reserved", at: ["roles", "default"], hint: "move it up, beside 'roles'")
        }
    }
}

/// Models that can stand in for each other.
struct ModelGroup: Sendable, Decodable {
    private static let candidatesMax = 8

    let candidates: [ModelCandidate]
    let strategy: RoutingStrategy

    init(_ listed: [Tolerated<ModelCandidate>], strategyIn fields: FieldReader?) throws {
        self.candidates = listed.compactMap(\.value)
        do { if self.candidates.isEmpty { _ = try listed.first?.get() } } catch {
            var failure = DocumentError(error.message, at: nil, hint: error.hint)
            failure.isUnsupported = true
            throw failure
        }
        let name = try fields?.choice("strategy", among: RoutingStrategy.allCases.map(\.rawValue))
        self.strategy = name.flatMap(RoutingStrategy.init) ?? .qualityFirst
    }

    init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        try self.init(fields.required("candidates"), strategyIn: fields)
        guard 1...Self.candidatesMax ~= self.candidates.count else {
            throw fields.error("candidates", "must list 1 to \(Self.candidatesMax) models")
        }
    }
}

/// One model at one server.
struct ModelCandidate: Sendable, Decodable {
    private static let reservedParameters = ["model", "messages", "tools", "n", "api_key"]

    let providerName: String
    let provider: any Provider
    let model: String
    /// The URL that chat requests are sent to. Nil for a model that the mesh serves.
    let endpoint: Endpoint?
    var access: ModelAccess
    var parameters: [String: JSONValue]
    /// The longest wait for the start of the answer, and for each further part.
    let timeout: Duration
    /// Its `context_tokens`.
    private let contextTokens: Int?
    var policy: RetryPolicy
    let price: ModelPrice
    let capabilities: Set<ModelCapability>
    let breaker: ModelHealth.Breaker
    let dialect: DialectMemory

    init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        try fields.refuseUnsupported("providerRef")
        try fields.ignoreUnsupported("context_window")
        let names = Providers.all.keys.sorted()
        let source = try fields.optional("provider", as: String.self) ?? fields.optional("source")
        let path =
            source == "litellm"
            ? try fields.optional("model", as: String.self)?.split(separator: "/", maxSplits: 1) : nil
        let routed = path.flatMap {
            $0.count == 2 && Providers.throughLiteLLM.contains($0[0]) ? $0.map(String.init) : nil
        }
        self.providerName =
            try routed?[0] ?? fields.choice("provider", among: names, unsupported: Providers.unsupported)
            ?? fields.choice("source", among: names, unsupported: Providers.unsupported) ?? "openai_compat"
        guard var provider = Providers.all[self.providerName] else { preconditionFailure("an unlisted provider") }
        if !["provider", "source", "endpoint"].contains(where: { fields.states($0) }) {
            decoder.refuse(
                "has neither a provider nor an endpoint, so its requests go to api.openai.com",
                hint: "add its endpoint, or 'provider: openai' if that is meant")
        }
        var defaultModel = provider.defaultModel
        if self.providerName == "openai_compat", let server = try fields.optional("endpoint", as: Endpoint.self),
            !".\(server.host)".hasSuffix(".api.openai.com")
        {
            defaultModel = SuggestedModels.compatibleDefault
        }
        self.model = try routed?[1] ?? fields.optional("model") ?? defaultModel ?? fields.required("model")
        guard !self.model.isEmpty else { throw fields.error("model", "must not be empty") }
        if Providers.served.contains(self.providerName) {
            self.endpoint = nil
            self.access = ModelAccess()
        } else {
            let base: Endpoint =
                try fields.optional("endpoint") ?? provider.defaultEndpoint.map { try Endpoint($0) }
                ?? fields.required("endpoint")
            if base.directory.hasSuffix("/responses"), case .chatCompletions(let chat) = provider.api {
                provider = ResponsesProvider(server: chat)
            }
            if provider.api == .anthropic, AnthropicProvider.isVertex(base.directory) {
                provider = AnthropicProvider(isVertex: true)
            }
            self.endpoint = base.replacingPath(provider.chatPath(below: base.directory))
            self.access = try ModelAccess(fields, provider: provider, at: base)
        }
        self.provider = provider
        self.dialect = DialectMemory(host: self.endpoint?.host)
        self.timeout = try fields.duration("timeout", in: .milliseconds(1) ... .seconds(86400)) ?? .seconds(600)
        self.contextTokens = try fields.newer("context_tokens") {
            try fields.integer("context_tokens", in: ContextWindow.plausibleTokens)
        }
        self.policy = try RetryPolicy(fields)
        if try fields.has("circuit_breaker") { self.policy.handlesFailures = true }
        self.capabilities = Set(
            try fields.optional("capabilities", as: [ModelCapability].self) ?? ModelCapability.allCases)
        self.breaker = try ModelHealth.Breaker(fields.section("circuit_breaker"))

        var parameters: [String: JSONValue] = try fields.optional("parameters") ?? [:]
        if let key = Self.reserved(among: parameters, of: provider) {
            throw decoder.error("cannot be set as a parameter", at: ["parameters", key], hint: "remove it")
        }
        for key in ["temperature", "max_tokens"] {
            let shorthand = try fields.optional(key, as: JSONValue.self)
            parameters[key] = parameters[key] ?? shorthand
        }
        self.parameters = parameters
        self.price = try ModelPrice(fields.section("price"), cache: provider.cacheRates(with: parameters))
    }

    private static func reserved(among parameters: [String: JSONValue], of provider: any Provider) -> String? {
        guard [true, false].contains(parameters["stream"] ?? true) else { return "stream" }
        return (self.reservedParameters + (provider.api == .responses ? ["input"] : [])).first { parameters[$0] != nil }
    }

    /// Takes the parameters of one call, which replace those of the definition.
    mutating func override(_ given: [String: JSONValue]) throws(AgentError) {
        if let key = Self.reserved(among: given, of: self.provider) {
            throw AgentError(.invalidArgument, "'\(key)' cannot be set as a parameter", hint: "remove it")
        }
        if given["max_completion_tokens"] != nil { self.parameters["max_tokens"] = nil }
        for (name, value) in self.provider.api == .ollama ? OllamaProvider.parameters(fromOpenAI: given) : given {
            let hasOtherName = name == "max_tokens" && self.parameters["max_completion_tokens"] != nil
            self.parameters[hasOtherName ? "max_completion_tokens" : name] = value
        }
    }

    func demand(of chat: ChatRequest) -> ProviderRequest {
        var request = self.policy.request(for: self.model, at: self.endpoint, self.access, label: self.label)
        // Also without a limit, since its agent's definition may get one while the call waits.
        request.tokens = chat.weight / RetryPolicy.bytesPerToken
        request.overflowCode = .modelContextLength
        request.outputTokens = (self.parameters["max_tokens"] ?? self.parameters["max_completion_tokens"])?.integer
        return request
    }

    /// The window that the definition or the call gives. Ollama's `num_ctx` comes first, since it sets the window.
    var windowTokens: Int? {
        let given = (self.parameters["num_ctx"] ?? self.parameters["options"]?["num_ctx"])?.integer
        return given.flatMap { ContextWindow.plausibleTokens ~= $0 ? $0 : nil } ?? self.contextTokens
    }

    /// Names what is learned about its window. One caller's small `num_ctx` must not shrink the window of the others.
    var windowKey: String {
        let context =
            self.parameters["num_ctx"] ?? self.parameters["options"]?["num_ctx"] ?? .integer(self.contextTokens ?? 0)
        return digest(
            self.endpoint?.location ?? "", self.model, self.access.identity.joined(separator: "\n"), context.json)
    }

    static let limitNames = ["max_tokens", "max_completion_tokens", "max_output_tokens", "num_predict"]

    /// The limit on the answer under any of its names, or 0.
    var outputTokens: Int { max(0, Self.limitNames.compactMap { self.parameters[$0]?.integer }.max() ?? 0) }

    /// Other servers may refuse `prompt_cache_key`. For a served model it selects the replica.
    var takesCacheKey: Bool { self.endpoint == nil || self.isAtOpenAI }

    /// The server is OpenAI's or Azure's, and not a gateway or another provider.
    var isAtOpenAI: Bool {
        self.providerName.hasPrefix("azure") || ".\(self.endpoint?.host ?? "")".hasSuffix(".api.openai.com")
    }

    /// Whether requests get cache breakpoints without a parameter that asks for them.
    var getsCacheBreakpoints: Bool {
        // In explicit mode, a request without breakpoints turns the cache off.
        guard self.parameters[CacheBreakpoints.field] == nil,
            self.parameters["prompt_cache_options"]?["mode"] != "explicit"
        else { return false }
        switch self.provider.api {
        case .chatCompletions(let server) where !server.isHosted: return false
        case .chatCompletions, .responses: return CacheBreakpoints.areTaken(byModel: self.model) ?? self.isAtOpenAI
        case .ollama, .anthropic: return false
        }
    }

    /// How messages name this model.
    var label: String {
        "\(self.providerName) model '\(self.model.prefix(128))'" + (self.endpoint.map { " at \($0)" } ?? "")
    }
}
