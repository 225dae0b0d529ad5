import Mesh
import Testing

@Suite("Tasks that outlive their step", .timeLimit(.minutes(3)))
struct LeftoverTaskTests {
    @Test("a further step of a task whose step has returned or is canceled fails the run", arguments: [false, true])
    func refusal(isCanceled: Bool) async throws {
        let seen = Shared<[String]>([])
        let hasEnded = Shared(false)
        let transfer: @Sendable (RunContext) async throws -> Void = { run in
            _ = try await run.step("debit") { _ in true }
            seen.change { $0.append("debit") }
            try await eventually("the outer step has ended") { hasEnded.value }
            _ = try await run.step("credit") { _ in true }
        }
        let outer: @Sendable (RunContext) async throws -> Void = { run in
            _ = try await run.step("outer") { _ -> Bool in
                let task = Task<Void, Never> {
                    let failure: String? = await code { try await transfer(run) }
                    seen.change { $0.append(failure ?? "credit") }
                }
                if isCanceled {
                    // This wait ignores the cancel.
                    await task.value
                } else {
                    try await eventually("the debit has ended") { !seen.value.isEmpty }
                }
                return true
            }
        }
        let agent = FunctionAgent("leftover") { (_: Int, run) in
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await outer(run) }
                try await eventually("the debit has ended") { !seen.value.isEmpty }
                if isCanceled { group.cancelAll() } else { try await group.waitForAll() }
                hasEnded.change { $0 = true }
            }
            try await eventually("the task has ended") { seen.value.count == 2 }
            return 0
        }
        let outcome = try await AgreeingNode().execute(agent)
        #expect(outcome.code == "not_permitted")
        #expect(seen.value == ["debit", "not_permitted"])
    }
}
