import MeshAPI
import MeshCore
import MeshModels
import MeshRuns
import Synchronization
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors
@testable import MeshServices
@testable import MeshStore

@Suite("Runs", .timeLimit(.minutes(15)))
struct RunTests {
    static let echo = Agent("echo") { run in
        let before = try await run.conversation(lastExchanges: 2)
        run.remember(ChatMessage(.user, run.input.text))
        return .array(before.map { .string($0.content) })
    }
    static let stuck = Agent("stuck") { run in
        run.remember(ChatMessage(.user, run.input.text))
        return try await run.step("model") { step -> JSONValue in
            step.chunk("half an")
            step.count(Usage(tokensIn: 7))
            try await hang()
        }.value
    }

    static func untilChunk(of id: String, _ service: AgentService) async throws {
        struct Found: Error {}
        await #expect(throws: Found.self) {
            try await service.events(of: id).read { if $0.contains(where: { $0.kind == .chunk }) { throw Found() } }
        }
    }

    @Test("cancel keeps the partial text in the run and in the session")
    func cancel() async throws {
        // The attempt must hear of the cancel, and not find it by polling.
        var settings = TestMesh.settings
        settings.pollPeriod = .seconds(600)
        try await TestMesh.with([Self.stuck], settings: settings) { service, _ async throws in
            let (id, queued) = (
                try await service.start("stuck", session: "s"), try await service.start("stuck", session: "s")
            )
            try await Self.untilChunk(of: id, service)
            #expect(try await service.run(id).view.waitingFor == "step model#0 on alpha")
            #expect(try await service.run(queued).view.waitingFor == "an earlier run of its session")
            await #expect(throws: MeshError.self) { try await service.delete(id) }
            await #expect(throws: MeshError.self) { try await service.sessions.deleteSession("s", of: "stuck") }
            #expect(try await service.cancel(queued).view.attempts == 0)
            let run = try await service.cancel(id).view
            #expect(run.status == .canceled && run.output == "half an" && run.error == nil)
            #expect(
                try await service.sessions.session("s", of: "stuck").messages.map(\.chat.content) == ["hi", "half an"])
        }
    }

    @Test("a parent parks while its child runs; canceling it cancels the child and closes the tool call")
    func parkedParent() async throws {
        let parent = Agent("parent") { run in
            run.remember(ChatMessage(.assistant, "", toolCalls: [ToolCall(id: "c", name: "stuck", arguments: "{}")]))
            return try await run.call("stuck", "hi")
        }
        try await TestMesh.with([parent, Self.stuck]) { service, _ async throws in
            let id = try await service.start("parent", session: "s")
            try await Self.untilChunk(of: id, service)
            try await eventually { try await service.run(id).view.waitingFor?.hasSuffix("(parked)") == true }
            let run = try await service.cancel(id).view
            let child = try #require(run.steps.first?.child)
            #expect(try await service.run(child).view.status == .canceled)
            #expect(run.usage.tokensIn == 7)
            #expect(
                try await service.sessions.session("s", of: "parent").messages.map(\.chat.toolCallID) == [
                    nil, "c", nil,
                ])
            try await service.delete(id)
            #expect(try await service.find(child) == nil)
        }
    }

    @Test("a run that exceeds its timeout fails and adds nothing to its session")
    func timeout() async throws {
        var slow = Self.stuck
        slow.timeout = .milliseconds(50)
        try await TestMesh.with([slow]) { service, mesh async throws in
            #expect(try await service.finish("stuck", session: "s").error?.code == "timeout")
            #expect(try await mesh.settledActors("session").isEmpty)
        }
    }

    @Test("on a drained node the step in progress finishes, and another attempt takes the next")
    func drain() async throws {
        let mesh = Mutex<TestMesh?>(nil)
        let steps = Recorder<String>()
        let agent = Agent("a") { run in
            for _ in 0..<2 {
                _ = try await run.step("tool") { step in
                    if steps.all.isEmpty { mesh.withLock { $0?.draining.store(true, ordering: .relaxed) } }
                    steps.add(step.key)
                    return true
                }
            }
            return .null
        }
        try await TestMesh.with([agent]) { service, test async throws in
            mesh.withLock { $0 = test }
            let id = try await service.start("a")
            try await eventually { try await service.record(of: id)?.work?.stage == .ready(due: nil) }
            #expect(steps.all == ["tool#0"])
            test.draining.store(false, ordering: .relaxed)
            #expect(try await service.end(of: id).view.attempts == 2)
            #expect(steps.all == ["tool#0", "tool#1"])
        }
    }

    @Test("max_concurrency holds later runs back")
    func concurrency() async throws {
        var limited = Self.stuck
        limited.concurrencyMax = 1
        try await TestMesh.with([limited]) { service, _ async throws in
            let first = try await service.start("stuck")
            try await Self.untilChunk(of: first, service)
            let second = try await service.start("stuck")
            #expect(try await service.run(second).view.waitingFor?.contains("max_concurrency") == true)
            _ = try await service.cancel(first)
            try await Self.untilChunk(of: second, service)
        }
    }

    @Test(
        "a call that cannot work fails at once",
        arguments: [("missing", nil, "not_found"), ("a", "s", "deadlock"), ("a", nil, "too_deep")])
    func impossibleCalls(callee: String, session: String?, code: String) async throws {
        try await TestMesh.with([Agent("a") { try await $0.call(callee, "hi", session: session) }]) {
            service, _ async throws in
            #expect(try await service.finish("a", session: "s").error?.code == code)
        }
    }

    @Test("values over the limit are refused by name")
    func sizes() async throws {
        let large = JSONValue.string(String(repeating: "x", count: AgentLimits.valueBytesMax))
        try await TestMesh.with([Agent("a") { run in try await run.step("tool") { _ in large }.value }]) {
            service, mesh async throws in
            let refusal = await #expect(throws: MeshError.self) { try await service.start("a", large) }
            #expect(refusal?.code == .tooLarge)
            #expect(try await mesh.settledActors("run").isEmpty)
            #expect(try await service.finish("a").error?.message.contains("the result of step tool#0") == true)
        }
    }

    @Test("an idempotency key with another input is a conflict")
    func idempotency() async throws {
        try await TestMesh.with([Self.echo]) { service, _ async throws in
            _ = try await service.start(RunStart(agent: "echo", input: 1, idempotencyKey: "k"))
            let refusal = await #expect(throws: MeshError.self) {
                try await service.start(RunStart(agent: "echo", input: 2, idempotencyKey: "k"))
            }
            #expect(refusal?.code == .conflict)
        }
    }

    @Test("a long journal continues in segments, which are deleted with the run")
    func longJournal() async throws {
        let text = String(repeating: "x", count: 60_000)
        let agent = Agent("a") { run in
            var bytes = 0
            for _ in 0..<160 { bytes += try await run.step("tool") { _ in text }.value.utf8.count }
            return .integer(bytes)
        }
        try await TestMesh.with([agent], faults: Faults { $0 == 90 ? .crashAfter : nil }) {
            service, mesh async throws in
            let run = try await service.finish("a")
            #expect(run.output == .integer(160 * 60_000) && run.attempts == 2)
            #expect(try await service.checkJournal(of: run.id).values.allSatisfy { $0 == 1 })
            #expect(try await mesh.settledActors("segment").count == 2)
            try await service.delete(run.id)
            #expect(try await mesh.settledActors("segment") + mesh.settledActors("run") == [])
        }
    }

    @Test("a long conversation continues in segments; its runs are listed in pages, and leave nothing when they expire")
    func longSession() async throws {
        let count = SegmentedLog.entriesMax + 2
        try await TestMesh.with([Self.echo]) { service, mesh async throws in
            var runs: [RunView] = []
            for number in 0..<count {
                runs.append(try await service.finish("echo", .integer(number), session: "a b/c"))
            }
            #expect(runs.last?.output == [.string("\(count - 3)"), .string("\(count - 2)")])
            #expect(
                try await service.sessions.session("a b/c", of: "echo").messages.map(\.chat.content)
                    == (0..<count).map(String.init))
            #expect(try await mesh.settledActors("segment").count == 1)

            var (listed, next) = ([String](), String?.none)
            repeat {
                let page = try await service.search.runs(
                    RunFilter(session: "a b/c", status: .completed), after: next, limit: 200)
                (listed, next) = (listed + page.runs.map(\.id), page.next)
            } while next != nil
            #expect(listed.count == count && Set(listed) == Set(runs.map(\.id)))
            #expect(try await service.search.runs(RunFilter(agent: "other"), after: nil, limit: 5).runs.isEmpty)

            try await service.sessions.deleteSession("a b/c", of: "echo")
            for run in runs {
                _ = try await service.actors.call(SystemPath.run(run.id), RunActor.Command.expired, as: Ignored.self)
            }
            #expect(try await mesh.settledActors("segment") == [])
            #expect(mesh.memory.contents.actors.isEmpty && mesh.memory.contents.partitionKeys.isEmpty)
        }
    }

    @Test("a finished run expires after the retention time")
    func expiry() async throws {
        var settings = TestMesh.settings
        settings.retention = .milliseconds(20)
        try await TestMesh.with([Self.echo], settings: settings) { service, _ async throws in
            let id = try await service.start("echo")
            try await eventually { try await service.find(id) == nil }
        }
    }

    @Test("an ephemeral run leaves no actor")
    func ephemeral() async throws {
        try await TestMesh.with([Agent("a") { try await $0.call("echo", "hi") }, Self.echo]) {
            service, mesh async throws in
            #expect(try await service.ephemeral { try await $0.finish("a").output } == [])
            #expect(mesh.memory.contents.actors.isEmpty)
        }
    }
}
