/// A reading of a worker's clock, and when it arrived. The worker's clock showed at least that value on arrival.
public struct WorkerClock: Sendable {
    /// The worker's machine may have been suspended since an older reading.
    private static let ageMax = Duration.seconds(60)
    /// The slowest rate of the worker's clock, relative to this node's.
    private static let rateMin = 0.999

    private let milliseconds: Int64
    private let arrived = ContinuousClock.now

    /// Nil if the reading is missing or out of range.
    public init?(_ milliseconds: Int64?) {
        guard let milliseconds, 0..<1 << 53 ~= milliseconds else { return nil }
        self.milliseconds = milliseconds
    }

    /// What the worker's clock shows at least at that instant. Nil if the reading is too old.
    public func reading(at instant: ContinuousClock.Instant) -> Int64? {
        let age = instant - self.arrived
        return age > Self.ageMax ? nil : self.milliseconds + Int64(age / .milliseconds(1) * Self.rateMin)
    }

    /// Estimates when the worker took a later reading. Its frame may have been sent long after that.
    public func instant(of later: WorkerClock) -> ContinuousClock.Instant {
        min(later.arrived, self.arrived + .milliseconds(max(0, later.milliseconds - self.milliseconds)))
    }
}
