/// A reading of a worker's clock, and when it arrived. The worker took it before that, however long it was on its way.
public struct WorkerClock: Sendable {
    /// The worker's machine may have been suspended since an older reading.
    private static let ageMax = Duration.seconds(60)
    /// The worker's clock may be so much slower.
    private static let rateMin = 0.999

    private let milliseconds: Int64
    private let arrived = ContinuousClock.now

    /// Nil for a missing reading, and for one that no clock shows.
    public init?(_ milliseconds: Int64?) {
        guard let milliseconds, 0..<1 << 53 ~= milliseconds else { return nil }
        self.milliseconds = milliseconds
    }

    /// What the worker's clock shows at least at that instant. Nil if the reading is too old.
    public func reading(at instant: ContinuousClock.Instant) -> Int64? {
        let age = instant - self.arrived
        return age > Self.ageMax ? nil : self.milliseconds + Int64(age / .milliseconds(1) * Self.rateMin)
    }

    /// About when the worker took a later reading, which may have waited before it was sent.
    public func instant(of later: WorkerClock) -> ContinuousClock.Instant {
        min(later.arrived, self.arrived + .milliseconds(max(0, later.milliseconds - self.milliseconds)))
    }
}
