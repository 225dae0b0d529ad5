internal import Synchronization

/// A deadline that moves, without a timer for each move.
final class Watchdog: Sendable {
    private struct State {
        var deadline: ContinuousClock.Instant
        /// Keep-alives do not move the deadline beyond this.
        var latest: ContinuousClock.Instant
    }

    /// How much longer than the timeout a server may keep a request in its queue.
    private static let queueTimeMax = Duration.seconds(30 * 60)

    private let timeout: Duration
    private let state: Mutex<State>

    init(timeout: Duration) {
        self.timeout = timeout
        self.state = Mutex(Self.start(timeout))
    }

    private static func start(_ timeout: Duration) -> State {
        let deadline = ContinuousClock.now + timeout
        return State(deadline: deadline, latest: deadline + Self.queueTimeMax)
    }

    var failure: ModelFailure {
        self.state.withLock { $0.deadline == $0.latest }
            ? .timeout(self.timeout + Self.queueTimeMax, wasAlive: true) : .timeout(self.timeout)
    }

    func restart() { self.state.withLock { $0 = Self.start(self.timeout) } }

    func keepAlive() { self.state.withLock { $0.deadline = min(.now + self.timeout, $0.latest) } }

    /// Brings the deadline forward. This is noticed within a second.
    func expire(within grace: Duration) { self.state.withLock { $0.deadline = min($0.deadline, .now + grace) } }

    /// Returns when the deadline has passed, or the task is cancelled.
    func expiry() async {
        while !Task.isCancelled {
            let remaining = self.state.withLock { $0.deadline } - .now
            guard remaining > .zero else { return }
            try? await Task.sleep(for: min(remaining, .seconds(1)))
        }
    }
}
