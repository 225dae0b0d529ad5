public import MeshAPI
internal import MeshRuns

/// How often a step is tried. On a mesh, each try and each pause is recorded, so they continue after a crash.
public struct RetryPolicy: Sendable {
    private static let attemptsMax = 1_000
    /// After these errors the step's work may have been done.
    private static let finalCodes: [AgentError.Code] = [.outcomeUnknown, .invalidValue, .invalidOutput, .tooLarge]

    private let attempts: Int
    private let delay: Duration
    private let factor: Double
    private let maxDelay: Duration
    private let isRetryable: @Sendable (AgentError) -> Bool

    /// Creates a policy. A step throws `invalid_argument` if its policy has a value out of range.
    ///
    /// - Parameters:
    ///   - attempts: the number of tries with the first, from 1 to 1,000.
    ///   - delay: the pause before the second try.
    ///   - factor: how many times longer each further pause is; at least 1.
    ///   - maxDelay: pauses stop growing at this length.
    ///   - isRetryable: whether to try again after an error. It must depend on the error alone.
    public init(
        attempts: Int = 3, delay: Duration = .seconds(1), factor: Double = 2, maxDelay: Duration = .seconds(3_600),
        when isRetryable: @escaping @Sendable (AgentError) -> Bool = { _ in true }
    ) {
        self.attempts = attempts
        self.delay = delay
        self.factor = factor
        self.maxDelay = maxDelay
        self.isRetryable = isRetryable
    }

    func check() throws(AgentError) {
        guard 1...Self.attemptsMax ~= self.attempts, min(self.delay, self.maxDelay) >= .zero, self.factor >= 1 else {
            throw AgentError(
                .invalidArgument,
                "a retry policy needs 1 to \(Self.attemptsMax) attempts, delays from 0, and a factor from 1")
        }
    }

    /// Nil if the try with this number, counted from 1, is the last.
    func pause(after number: Int, error: AgentError) -> Duration? {
        guard number < self.attempts, !Self.finalCodes.contains(where: error.has), self.isRetryable(error) else {
            return nil
        }
        if let pause = error.namedPause { return pause }
        let limit = Double(max(self.delay, self.maxDelay).timerMilliseconds)
        let milliseconds = (1..<number).reduce(Double(self.delay.timerMilliseconds)) { pause, _ in
            min(limit, pause * min(self.factor, limit))
        }
        return .milliseconds(UInt64(milliseconds))
    }
}
