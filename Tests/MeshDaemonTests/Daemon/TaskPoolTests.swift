import Foundation
import Testing

@testable import MeshDaemon

/// Each test has a process of its own, since the pool replaces the executor of all tasks.
struct TaskPoolTests {
    @Test("a job runs although those before it block, also the one that enqueued it")
    func blockedJobs() async {
        await #expect(processExitsWith: .success) {
            TaskPool.install()
            let count = ProcessInfo.processInfo.activeProcessorCount + 4
            let isServed = await Task.detached { blockUntilServed(byChainOf: count) }.value
            #expect(isServed)
        }
    }

    @Test("a sleep ends, not early, although a longer one began before it")
    func sleeps() async {
        await #expect(processExitsWith: .success) {
            TaskPool.install()
            let long = Task.detached { try await Task.sleep(for: .seconds(Int32.max)) }
            for microseconds in [0, 1, 70, 999, 5_000, 130_000] {
                let took = try await ContinuousClock().measure {
                    try await Task.sleep(for: .microseconds(microseconds))
                }
                #expect(took >= .microseconds(microseconds))
            }
            long.cancel()
            await #expect(throws: CancellationError.self) { try await long.value }
        }
    }
}

/// Starts a task that does the same, and holds its thread until that has ended.
private func blockUntilServed(byChainOf count: Int) -> Bool {
    guard count > 0 else { return true }
    let served = DispatchSemaphore(value: 0)
    Task.detached { if blockUntilServed(byChainOf: count - 1) { served.signal() } }
    return served.wait(timeout: .now() + 60) == .success
}
