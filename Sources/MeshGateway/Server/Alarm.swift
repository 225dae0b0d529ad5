internal import NIOCore
internal import Synchronization

/// Does something to a channel unless it is cleared in time. It can be set again and again.
///
/// A timer that is scheduled or cancelled wakes the event loop. So one timer serves all settings: it stays when the alarm
/// is cleared, and looks at the current deadline when it fires.
final class Alarm: Sendable {
    private struct State {
        var due: (deadline: NIODeadline, action: @Sendable (any Channel) -> Void)?
        var timer: (deadline: NIODeadline, scheduled: Scheduled<Void>)?
        var hasFired = false
    }

    private let channel: any Channel
    private let state = Mutex(State())

    init(on channel: any Channel) { self.channel = channel }

    deinit { self.state.withLock { $0.timer?.scheduled.cancel() } }

    /// Since it was last set.
    var hasFired: Bool { self.state.withLock { $0.hasFired } }

    func set(after delay: Duration, action: @escaping @Sendable (any Channel) -> Void) {
        let deadline = NIODeadline.now() + TimeAmount(delay)
        self.state.withLock { state in
            state.due = (deadline, action)
            state.hasFired = false
            self.schedule(&state)
        }
    }

    func clear() { self.state.withLock { $0.due = nil } }

    private func schedule(_ state: inout State) {
        guard let deadline = state.due?.deadline, deadline < state.timer?.deadline ?? .distantFuture else { return }
        state.timer?.scheduled.cancel()
        state.timer = (
            deadline, self.channel.eventLoop.scheduleTask(deadline: deadline) { [weak self] in self?.check() }
        )
    }

    private func check() {
        let action = self.state.withLock { state in
            state.timer = nil
            state.hasFired = state.hasFired || state.due?.deadline ?? .distantFuture <= .now()
            let due = state.hasFired ? state.due.take() : nil
            self.schedule(&state)
            return due?.action
        }
        action?(self.channel)
    }
}
