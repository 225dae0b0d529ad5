/// Why a step or a run failed. It is stored in journals and shown to callers, so it never contains a secret.
public struct AgentError: Error, Hashable, Sendable, Codable, CustomStringConvertible {
    /// Stable, for programs: `model_timeout`, `max_iterations`.
    public var code: String
    /// What has happened, for people.
    public var message: String
    /// What the caller can do about it; empty if nothing is known.
    public var hint: String
    /// For an exception in a worker: its `type`, `traceback` and `node`.
    package var details: JSONValue?
    /// The key of the step that has thrown it to a run's function. It is neither stored nor compared.
    package var step: String?
    /// Set if a provider may take the request without a part of its conversation. It is neither stored nor compared.
    package var refusal: Refusal?

    private enum CodingKeys: String, CodingKey { case code, message, hint, details }

    /// Creates an error.
    public init(_ code: String, _ message: String, hint: String = "") {
        self.init(code, message, hint: hint, details: nil)
    }

    @_disfavoredOverload
    package init(_ code: String, _ message: String, hint: String = "", details: JSONValue?) {
        self.code = code
        self.message = message
        self.hint = hint
        self.details = details
    }

    public var description: String { self.hint.isEmpty ? self.message : "\(self.message); \(self.hint)" }

    public static func == (left: AgentError, right: AgentError) -> Bool {
        (left.code, left.message, left.hint, left.details) == (right.code, right.message, right.hint, right.details)
    }

    public func hash(into hasher: inout Hasher) { hasher.combine(self.message) }

    package func thrown(by step: String?) -> AgentError {
        var error = self
        error.step = step
        return error
    }
}

/// Tokens and cost of a step, or of a run with its children.
public struct Usage: Hashable, Sendable, Codable {
    /// The tokens that models have read.
    public var tokensIn: Int
    /// The tokens that models have written.
    public var tokensOut: Int
    /// In the unit of the models' prices.
    public var cost: Double
    /// The part of `tokensIn` that was read from a provider's cache. Nil if none was reported.
    public var tokensCached: Int?
    /// The part of `tokensIn` that was written to a provider's cache. Nil if none was reported.
    public var tokensCacheWrite: Int?
    /// The part of `tokensOut` that was reasoning. Nil if none was reported.
    public var tokensReasoning: Int?

    /// Creates a count.
    public init(tokensIn: Int = 0, tokensOut: Int = 0, cost: Double = 0) {
        self.tokensIn = tokensIn
        self.tokensOut = tokensOut
        self.cost = cost
    }

    /// The counts come from model servers, so the sum wraps instead of trapping.
    public static func + (left: Usage, right: Usage) -> Usage {
        func add(_ left: Int?, _ right: Int?) -> Int? { left.map { $0 &+ (right ?? 0) } ?? right }
        var sum = Usage(
            tokensIn: left.tokensIn &+ right.tokensIn, tokensOut: left.tokensOut &+ right.tokensOut,
            cost: left.cost + right.cost)
        sum.tokensCached = add(left.tokensCached, right.tokensCached)
        sum.tokensCacheWrite = add(left.tokensCacheWrite, right.tokensCacheWrite)
        sum.tokensReasoning = add(left.tokensReasoning, right.tokensReasoning)
        return sum
    }

    private enum CodingKeys: String, CodingKey {
        case tokensIn = "tokens_in"
        case tokensOut = "tokens_out"
        case tokensCached = "tokens_cached"
        case tokensCacheWrite = "tokens_cache_write"
        case tokensReasoning = "tokens_reasoning"
        case cost
    }
}
