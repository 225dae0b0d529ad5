internal import Synchronization

/// Notices that the process was frozen or its machine suspended, by a gap between ticks that should come every second.
final class SleepDetector: Sendable {
    private static let gapMin = Duration.seconds(3)
    /// By then the node knows which partitions it no longer leads.
    private static let wakingTime = Duration.seconds(10)

    /// This clock also counts the time of a suspension.
    private let times = Mutex<(ticked: ContinuousClock.Instant?, woke: ContinuousClock.Instant?)>((nil, nil))

    func tick() {
        let now = ContinuousClock.now
        self.times.withLock { times in
            if let ticked = times.ticked, now - ticked >= Self.gapMin { times.woke = now }
            times.ticked = now
        }
    }

    /// It is true before the first tick after the gap, too.
    var hasJustWoken: Bool {
        let now = ContinuousClock.now
        let (ticked, woke) = self.times.withLock { $0 }
        if let woke, now - woke < Self.wakingTime { return true }
        return now - (ticked ?? now) >= Self.gapMin
    }
}
