/// How long a turn of an actor may take on a mesh, and how often a failed one is tried. A registry does not apply it.
///
/// ```swift
/// static let turnPolicy = TurnPolicy(timeout: .seconds(5), retry: .init(attempts: 3))
/// ```
public struct TurnPolicy: Hashable, Sendable {
    /// The tries of a turn that ends with a fault.
    public struct Retry: Hashable, Sendable {
        /// The number of tries, with the first.
        public var attempts: Int
        /// The pause before the second try.
        public var delay: Duration
        /// How many times longer each further pause is, from 1 to 10.
        public var factor: Double
        /// Pauses stop growing at this length.
        public var maxDelay: Duration

        /// Creates the rule. The defaults give ten tries in about ten minutes.
        public init(
            attempts: Int = 10, delay: Duration = .milliseconds(100), factor: Double = 3,
            maxDelay: Duration = .seconds(300)
        ) {
            self.attempts = attempts
            self.delay = delay
            self.factor = factor
            self.maxDelay = maxDelay
        }
    }

    /// From 1 ms to 24 hours. Nil means 30 s for a typed actor, and no limit for a virtual one.
    public var timeout: Duration?
    /// Nil means the default rule for a typed actor, and no retry after an error for a virtual one.
    public var retry: Retry?

    /// Creates a policy.
    public init(timeout: Duration? = nil, retry: Retry? = nil) {
        self.timeout = timeout
        self.retry = retry
    }
}
