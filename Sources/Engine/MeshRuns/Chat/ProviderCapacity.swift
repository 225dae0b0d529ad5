package import MeshAPI

/// Shares out what model providers can serve among the calls of a mesh.
package protocol ProviderCapacity: Sendable {
    func call(_ request: ProviderRequest) -> any ProviderCall
    /// Adds to the usage ledger what no step counts. The current `ModelCaller` pays.
    func count(_ usage: Usage, of model: String, isPriced: Bool)
}

/// One call of a model. Each of its requests lies between `admit` and one of `served`, `failed` and `end`.
package protocol ProviderCall: Sendable {
    /// Whether it would wait out an outage.
    func outlastsOutage() async throws -> Bool
    /// Returns when the request may be sent, which is not before `pause` is over.
    mutating func admit(after pause: Duration) async throws
    /// `pause` is the time until a limit that this request has used up is reset.
    mutating func served(tokens: Int?, pause: Duration?)
    /// Whether the call waits for the provider. If so, and that takes too long, `admit` throws `error`.
    mutating func failed(_ trouble: ProviderTrouble, with error: AgentError) async throws -> Bool
    /// After a request whose outcome says nothing about the provider's capacity. It may be called again.
    mutating func end()
}

/// What a call asks of its provider.
package struct ProviderRequest: Sendable {
    /// A model's `limits`.
    package struct Limits: Codable, Equatable, Sendable {
        package var requests: Int?
        package var tokens: Int?
        package var concurrency: Int?
        /// The definitions of one namespace count together.
        package var namespace: String

        package init(namespace: String) { self.namespace = namespace }
    }

    package let label: String
    /// Digests of the server's address, and of that with the key and the model.
    package let address: String
    package let budget: String
    /// For a call that `limits` refuse.
    package var code = AgentError.Code.modelRateLimited
    /// Replaces `code` for a request that alone exceeds the limit on tokens.
    package var overflowCode: AgentError.Code?
    package var limits: Limits?
    /// How long it waits while the provider serves no call.
    package var wait = Duration.zero
    /// Another model answers instead, so the call does not queue for `limits`.
    package var hasFallback = false
    /// An estimate of the input, and the limit on the output.
    package var tokens = 0
    package var outputTokens: Int?

    package init(label: String, address: String, identity: [String]) {
        (self.label, self.address) = (label, digest(address))
        self.budget = digest(address, identity.joined(separator: "\n"))
    }
}

/// A failure that may pass. Other callers see it, so its `cause` has none of the provider's words.
package struct ProviderTrouble: Codable, Sendable {
    package enum Kind: String, Codable, Sendable {
        case limited, unavailable
        /// HTTP 500, with which servers also refuse a single request.
        case error
        /// No response has come.
        case unreachable
    }

    package let kind: Kind
    package let code: String
    package let cause: String
    /// What the provider asks for, in milliseconds.
    package let pause: Double?
    /// The provider's own, which may repeat the request. So only runs of the same `audience` show them.
    package var words: String?
    package var audience: String?

    package init(_ kind: Kind, code: String, cause: String, pause: Duration?) {
        self.kind = kind
        self.code = code
        self.cause = cause
        self.pause = pause.map { Double($0.wholeMilliseconds) }
    }
}
