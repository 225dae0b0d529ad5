internal import HeapModule
internal import Synchronization

/// All timeouts and timers of the process, served by one task.
///
/// A sleeping task for each would exceed the size of an idle actor, and a canceled sleep stays in the runtime's timer
/// queue until its deadline.
final class Alarms: Sendable {
    typealias ID = UInt64

    private struct Entry: Comparable {
        let deadline: ContinuousClock.Instant
        let id: ID

        static func < (left: Self, right: Self) -> Bool { (left.deadline, left.id) < (right.deadline, right.id) }
    }

    private struct State {
        var queue = Heap<Entry>()
        var actions: [ID: @Sendable () -> Void] = [:]
        var lastID: ID = 0
        var sleeper: (deadline: ContinuousClock.Instant, task: Task<Void, Never>)?
    }

    static let shared = Alarms()
    /// Longer delays would overflow the clock.
    static let longestDelay = Duration.seconds(100 * 365 * 86400)

    private let state = Mutex(State())

    /// Calls `action`, which must not block, after `delay`.
    func set(after delay: Duration, _ action: @escaping @Sendable () -> Void) -> ID {
        let deadline = ContinuousClock.now + min(max(delay, .zero), Self.longestDelay)
        return self.state.withLock { state in
            state.lastID += 1
            state.actions[state.lastID] = action
            state.queue.insert(Entry(deadline: deadline, id: state.lastID))
            self.wake(by: deadline, &state)
            return state.lastID
        }
    }

    func cancel(_ id: ID?) {
        guard let id else { return }
        // The action is released outside the lock, since that can run any deinitializer.
        _ = self.state.withLock { state in
            let action = state.actions.removeValue(forKey: id)
            if state.queue.count > 2 * state.actions.count + 64 {
                state.queue = Heap(state.queue.unordered.filter { state.actions[$0.id] != nil })
            }
            return action
        }
    }

    private func wake(by deadline: ContinuousClock.Instant, _ state: inout State) {
        if let sleeper = state.sleeper, sleeper.deadline <= deadline { return }
        state.sleeper?.task.cancel()
        let task = Task.detached {
            if (try? await Task.sleep(until: deadline)) != nil { self.fire(deadline) }
        }
        state.sleeper = (deadline, task)
    }

    private func fire(_ deadline: ContinuousClock.Instant) {
        let now = ContinuousClock.now
        let due = self.state.withLock { state in
            var due: [@Sendable () -> Void] = []
            while let first = state.queue.min, first.deadline <= now || state.actions[first.id] == nil {
                state.queue.removeMin()
                if let action = state.actions.removeValue(forKey: first.id) { due.append(action) }
            }
            if state.sleeper?.deadline == deadline { state.sleeper = nil }
            if let first = state.queue.min { self.wake(by: first.deadline, &state) }
            return due
        }
        for action in due { action() }
    }
}
