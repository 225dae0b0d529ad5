internal import Synchronization

/// Wakes the tasks that wait for something to change.
///
/// A wait also ends after at most `period`. One timer serves all waits in that period, because a timer for each wait
/// would stay allocated until it is due, and there is a wait for every token.
public final class Signal: Sendable {
    private struct State {
        var version = 0
        var waiters: [Int: CheckedContinuation<Void, Never>] = [:]
        var lastWaiter = 0
        var hasTimer = false
    }

    private let period: Duration
    private let state = Mutex(State())

    public init(period: Duration) { self.period = period }

    /// Read this before checking the condition, and pass it to `wait`.
    public var version: Int { self.state.withLock { $0.version } }

    public func fire() { self.resumeAll { $0.version += 1 } }

    /// Returns at once if the signal has fired since `version`.
    public func wait(after version: Int) async throws(CancellationError) {
        let id = self.state.withLock { state in
            state.lastWaiter += 1
            return state.lastWaiter
        }
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let waits = self.state.withLock { state in
                    guard state.version == version, !Task.isCancelled else { return false }
                    state.waiters[id] = continuation
                    if !state.hasTimer { self.startTimer() }
                    state.hasTimer = true
                    return true
                }
                if !waits { continuation.resume() }
            }
        } onCancel: {
            self.state.withLock { $0.waiters.removeValue(forKey: id) }?.resume()
        }
        if Task.isCancelled { throw CancellationError() }
    }

    private func startTimer() {
        Alarm.set(within: self.period) { [weak self] in self?.resumeAll { $0.hasTimer = false } }
    }

    private func resumeAll(_ change: (inout State) -> Void) {
        let waiters = self.state.withLock { state in
            change(&state)
            defer { state.waiters.removeAll() }
            return state.waiters.values
        }
        for waiter in waiters { waiter.resume() }
    }
}
