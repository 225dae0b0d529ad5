internal import MeshAPI
internal import MeshDocuments

/// The circuit breaker and the average latency of one model.
struct ModelHealth: Sendable {
    /// The weights in the moving average of the latency.
    private static let latencyWeights = (old: 0.8, new: 0.2)

    /// A model's `circuit_breaker`.
    struct Breaker: Sendable {
        var failures = 3
        var cooldown = Duration.seconds(60)
        /// The definition asks for it, so no request is sent during the cooldown.
        let isStrict: Bool

        init(_ fields: FieldReader?) throws {
            self.isStrict = fields != nil
            self.failures = try fields?.integer("failures", in: 1...1_000_000) ?? self.failures
            self.cooldown = try fields?.duration("cooldown", in: .zero ... .seconds(86400)) ?? self.cooldown
        }
    }

    enum Admission: Equatable {
        case normal
        /// The one request that decides whether the circuit closes.
        case trial
        /// One request without retries, although the circuit is open, since no other model has answered.
        case lastResort
        case refused(String)
    }

    enum Outcome {
        case answered(after: Duration)
        case failed(String)
        case limited
        /// The request was cancelled or was itself at fault.
        case inconclusive
    }

    /// The failures that say something about the server and not about one request.
    static let outageCodes: Set<AgentError.Code> = [
        .modelConnectionRefused, .modelDNSResolutionFailed, .modelTimeout, .modelTLSFailed,
        .modelStreamInterrupted, .modelProviderUnavailable, .modelInvalidResponse,
    ]

    private let breaker: Breaker
    private var failures = 0
    private var refusals = 0
    private var lastFailure = ""
    /// Nil while the circuit is closed.
    private var nextTrial: ContinuousClock.Instant?
    private var isOnTrial = false
    /// A moving average of the time to the first text. Nil until the model has answered.
    private(set) var latency: Duration?

    init(_ breaker: Breaker) { self.breaker = breaker }

    var isClosed: Bool { self.nextTrial == nil }
    /// A rate limit never opens the circuit, but one that persists is not worth retries before a fallback.
    var isLimited: Bool { self.refusals >= self.breaker.failures }

    func refuses(at now: ContinuousClock.Instant) -> Bool { self.nextTrial.map { self.isOnTrial || now < $0 } ?? false }

    /// Whether it is asked only after the other models.
    func isDoubted(at now: ContinuousClock.Instant) -> Bool {
        self.refuses(at: now) && self.cooldownLeft(at: now) == nil
    }

    /// Nil unless it forbids a request.
    private func cooldownLeft(at now: ContinuousClock.Instant) -> Duration? {
        self.nextTrial.flatMap { self.breaker.isStrict && now < $0 ? $0 - now : nil }
    }

    /// Every admission but `refused` must be followed by `record`.
    mutating func admit(at now: ContinuousClock.Instant) -> Admission {
        guard !self.isClosed else { return .normal }
        guard self.refuses(at: now) else {
            self.isOnTrial = true
            return .trial
        }
        guard let left = self.cooldownLeft(at: now) else { return .lastResort }
        return .refused(
            "skipped after \(self.failures) failures in a row, the last with \(self.lastFailure), and it is tried again "
                + "within \(left.components.seconds + 1) s")
    }

    mutating func record(_ outcome: Outcome, of admission: Admission, at now: ContinuousClock.Instant) {
        if admission == .trial { self.isOnTrial = false }
        switch outcome {
        case .answered(let latency):
            self.failures = 0
            self.refusals = 0
            self.nextTrial = nil
            let weights = Self.latencyWeights
            self.latency = self.latency.map { $0 * weights.old + latency * weights.new } ?? latency
        case .failed(let code):
            self.failures += 1
            self.lastFailure = code
            if self.failures >= self.breaker.failures, admission != .lastResort {
                self.nextTrial = now + self.breaker.cooldown
            }
        case .limited: self.refusals += 1
        case .inconclusive: break
        }
    }
}
