internal import Synchronization

/// Notices that this node was away. If it was frozen or suspended, there is a gap between ticks that should come every
/// second. If it was cut off, it has lost all of its partitions.
final class AbsenceDetector: Sendable {
    /// This clock also counts the time of a suspension.
    typealias Instant = ContinuousClock.Instant

    private static let gapMin = Duration.seconds(3)
    /// By then the node has the current definitions, and knows which partitions it no longer leads.
    private static let returnTime = Duration.seconds(10)

    private struct State {
        var ticked: Instant?
        var lastAway: Instant?
        var hasLed = false
    }

    private let state = Mutex(State())

    func tick(isLeading: Bool, at now: Instant = .now) {
        self.state.withLock { state in
            if let ticked = state.ticked, now - ticked >= Self.gapMin { state.lastAway = now }
            if state.hasLed, !isLeading { state.lastAway = now }
            if isLeading { state.hasLed = true }
            state.ticked = now
        }
    }

    /// It is true before the first tick after a gap, too.
    func wasRecentlyAway(at now: Instant = .now) -> Bool {
        let state = self.state.withLock { $0 }
        if let away = state.lastAway, now - away < Self.returnTime { return true }
        return now - (state.ticked ?? now) >= Self.gapMin
    }
}
