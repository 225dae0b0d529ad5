internal import Synchronization

/// Timeouts that share their timers. A timer of its own would cost each wait a task, and a thread's wake-up later.
package enum Alarm {
    /// The alarms that one timer rings.
    private final class Batch: Sendable {
        /// While alarms may join it.
        let window: Range<ContinuousClock.Instant>
        let actions = Mutex<[@Sendable () -> Void]>([])

        init(window: Range<ContinuousClock.Instant>) { self.window = window }
    }

    private static let open = Mutex<[Duration: Batch]>([:])

    /// Calls `action` after `period`, or up to a quarter earlier. It must not block, and is kept until then.
    package static func set(within period: Duration, _ action: @escaping @Sendable () -> Void) {
        let now = ContinuousClock.now
        let begun = self.open.withLock { open -> Batch? in
            let joined = open[period].flatMap { $0.window.contains(now) ? $0 : nil }
            let batch = joined ?? Batch(window: now..<now + max(.zero, period / 4))
            batch.actions.withLock { $0.append(action) }
            guard joined == nil else { return nil }
            open[period] = batch
            return batch
        }
        guard let batch = begun else { return }
        Task.detached {
            try? await Task.sleep(until: now + period)
            self.open.withLock { if $0[period] === batch { $0[period] = nil } }
            for action in batch.actions.withLock({ $0 }) { action() }
        }
    }
}
