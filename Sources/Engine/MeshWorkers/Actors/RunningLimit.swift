/// How many turns of one `TurnLane` may run at once.
///
/// Turns that have begun can still be too many, as when they share a pool of connections, and then all of them end too
/// late. So the limit follows how they end. A lane in good order has none, unless each turn takes a thread.
struct RunningLimit: Sendable {
    private static let least = 4.0
    /// For messages that have timed out before.
    private static let retries = 16.0
    private static let threads = 256.0
    /// So many late calls in a row halve the limit.
    private static let lateMax = 8
    /// Turns that fill the limit for so long may be waiting for turns of their own lane, so it doubles up to `most`.
    private static let stall = (after: Duration.seconds(2), most: 4_096.0)

    private let key: TurnLane.Key
    private let usual: Double
    private var limit: Double
    private var running = 0
    private var lateCount = 0
    private var changedAt: ContinuousClock.Instant

    init(for key: TurnLane.Key, isThreaded: Bool, at now: ContinuousClock.Instant) {
        self.key = key
        self.usual = isThreaded ? Self.threads : .infinity
        self.limit = key.isRetry ? Self.retries : self.usual
        self.changedAt = now
    }

    var hasRoom: Bool { Double(self.running) + 1 <= self.limit }

    mutating func begin(at now: ContinuousClock.Instant) { (self.running, self.changedAt) = (self.running + 1, now) }

    /// - Parameter hasWaiters: a higher limit would be used.
    mutating func end(as end: TurnWindow.End, hasWaiters: Bool, at now: ContinuousClock.Instant) {
        (self.running, self.changedAt) = (self.running - 1, now)
        switch end {
        case .answered(.quick), .answered(.slow):
            self.lateCount = 0
            guard hasWaiters, self.limit < self.usual else { break }
            self.limit += end == .answered(.quick) ? 1 : 1 / 16
        case .answered(.late), .timedOut:
            guard self.key.isCall || self.key.isRetry else { break }
            self.lateCount += 1
            if self.limit < self.usual { self.limit = max(Self.least, self.limit - 1) }
            if self.lateCount.isMultiple(of: Self.lateMax) {
                self.limit = max(Self.least, min(self.limit, Double(self.running)) / 2)
            }
        case .withdrawn: break
        }
        if self.running == 0, !hasWaiters, !self.key.isRetry { self.limit = self.usual }
    }

    /// For a lane that has waiters.
    mutating func widenIfStalled(at now: ContinuousClock.Instant) {
        guard !self.key.isRetry, !self.hasRoom, self.limit < Self.stall.most, now - self.changedAt > Self.stall.after
        else { return }
        (self.limit, self.changedAt) = (2 * self.limit, now)
    }
}
