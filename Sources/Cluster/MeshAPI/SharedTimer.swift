internal import Synchronization

/// The timer that the periodic checks of a node share.
///
/// Waking a thread costs more than most checks do. With a timer each, they would wake an idle node 35 times a second.
package enum SharedTimer {
    private static let period = Duration.milliseconds(250)
    /// The signal is never fired, so only its period ends a wait.
    private static let current = Mutex<(span: Range<ContinuousClock.Instant>, signal: Signal)?>(nil)

    /// Sleeps for the whole ticks that fit into `duration`, of which the first may have begun already. So it may end
    /// early, and does not suit a timeout. A duration below one tick gets a timer of its own.
    package static func sleep(atMost duration: Duration) async throws {
        guard duration >= self.period else { return try await Task.sleep(for: duration) }
        for _ in 0..<Int(duration / self.period) { try await self.tick().wait(after: 0) }
    }

    /// Only callers whose clocks agree share a tick. The nodes of a simulation are in one process, and each has its own clock.
    private static func tick() -> Signal {
        let now = ContinuousClock.now
        return self.current.withLock { current in
            if let current, current.span.contains(now) { return current.signal }
            let signal = Signal(period: self.period)
            current = (now..<now + self.period, signal)
            return signal
        }
    }
}
