internal import Synchronization

/// Tasks that outlive the request or the notice that started them, and end with their engine.
final class TaskSet: Sendable {
    private struct State {
        var tasks: [Int: Task<Void, Never>] = [:]
        var lastNumber = 0
        var isClosed = false
    }

    private let state = Mutex(State())

    /// The task inherits no task-local values.
    func spawn(_ body: @escaping @Sendable () async -> Void) {
        self.state.withLock { state in
            guard !state.isClosed else { return }
            state.lastNumber += 1
            state.tasks[state.lastNumber] = Task.detached { [number = state.lastNumber] in
                await body()
                _ = self.state.withLock { $0.tasks.removeValue(forKey: number) }
            }
        }
    }

    /// Cancels all tasks, and starts no more.
    func close() {
        let tasks = self.state.withLock { state in
            state.isClosed = true
            return state.tasks
        }
        for task in tasks.values { task.cancel() }
    }
}
