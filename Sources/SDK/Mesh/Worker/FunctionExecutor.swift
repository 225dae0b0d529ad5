internal import Dispatch
internal import Synchronization

/// Runs the tasks of one function one at a time, in the order in which they became ready.
///
/// Child tasks inherit it, so task groups and `async let` interleave in the same way in every execution.
final class FunctionExecutor: TaskExecutor {
    private struct State {
        var jobs: [UnownedJob] = []
        var isRunning = false
        var isWoken = false
    }

    /// A function that polls with `Task.yield` never comes to rest.
    private static let roundsMax = 10_000

    private let state = Mutex(State())
    private let atRest: @Sendable () -> Void

    /// - Parameter atRest: is called whenever no task is ready or running.
    init(atRest: @escaping @Sendable () -> Void) { self.atRest = atRest }

    func enqueue(_ job: consuming ExecutorJob) { self.wake(adding: UnownedJob(job)) }

    /// `atRest` will be called again.
    func wake(adding job: UnownedJob? = nil) {
        let wasRunning = self.state.withLock { state in
            if let job { state.jobs.append(job) }
            state.isWoken = true
            return exchange(&state.isRunning, with: true)
        }
        if !wasRunning { DispatchQueue.global().async { self.run() } }
    }

    private func run() {
        for _ in 0..<Self.roundsMax {
            let jobs = self.state.withLock { state in
                state.isWoken = false
                return exchange(&state.jobs, with: [])
            }
            if jobs.isEmpty { break }
            for job in jobs { unsafe job.runSynchronously(on: self.asUnownedTaskExecutor()) }
        }
        self.atRest()
        let continues = self.state.withLock { state in
            state.isRunning = state.isWoken
            return state.isWoken
        }
        if continues { DispatchQueue.global().async { self.run() } }
    }
}

/// Runs `body` and its child tasks on an executor.
func withExecutor<Value: Sendable>(_ executor: any TaskExecutor, _ body: () async throws -> Value) async throws -> Value
{
    try await withTaskExecutorPreference(executor) {
        // A task changes its executor only when it suspends.
        await Task.yield()
        return try await body()
    }
}
