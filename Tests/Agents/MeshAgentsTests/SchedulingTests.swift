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

@Suite("Scheduling of runs", .timeLimit(.minutes(15)))
struct SchedulingTests {
    private static func untilParked(_ id: String, _ service: AgentService) async throws {
        try await eventually { try await service.record(of: id)?.open?.isParked == true }
    }

    /// Waits as its input says, and then takes a step that lasts until `open` is true.
    private static func waiter(holdsSlot: Bool, open: @escaping @Sendable () -> Bool = { true }) -> Agent {
        Agent(AgentContract(name: "a"), concurrencyMax: 1, holdsSlot: holdsSlot) { run in
            if run.input == "person" { _ = try await run.ask("Approve?") }
            if run.input == "hour" { try await run.sleep(for: .seconds(3_600)) }
            if run.input == "moment" { try await run.sleep(for: .seconds(9)) }
            if run.input == "child" { _ = try await run.call("asker", .null) }
            return try await run.step("work") { _ in
                try await eventually { open() }
                return run.input
            }.value
        }
    }

    private static let asker = Agent("asker") { try await $0.ask("Approve?").input }

    @Test(
        "a run gives up its place in max_concurrency for a long wait, unless its agent keeps it",
        arguments: ["person", "hour", "child", "moment"], [false, true])
    func givesUpPlace(wait: String, holdsSlot: Bool) async throws {
        try await TestMesh.with([Self.waiter(holdsSlot: holdsSlot), Self.asker]) { service, mesh async throws in
            let first = try await service.start("a", .string(wait))
            try await Self.untilParked(first, service)
            let second = try await service.start("a", "none")
            if holdsSlot || wait == "moment" {
                _ = try await mesh.settledActors("limit")
                #expect(try await service.run(second).view.waitingFor?.contains("max_concurrency") == true)
                _ = try await service.cancel(first)
            }
            #expect(try await service.end(of: second).view.output == "none")
            #expect(try await service.cancel(first).status == .canceled)
            #expect(try await mesh.settledActors("limit") == [])
        }
    }

    @Test("an offer that arrives again, here or at another node, starts no second execution of the attempt")
    func repeatedOffer() async throws {
        let (executions, open) = (Recorder<String>(), Recorder<Bool>())
        let agent = Agent("a") { run in
            executions.add(run.id)
            return try await run.step("pay", once: true) { _ in
                try await eventually { !open.all.isEmpty }
                return run.input
            }.value
        }
        try await TestMesh.with([agent]) { service, mesh async throws in
            let id = try await service.start("a")
            try await eventually { try await service.run(id).view.steps.count == 1 }
            let token = try #require(try await service.record(of: id)?.open?.claim?.token)
            let offer = Executor.Offer(run: id, agent: "a", dispatch: 1, needsWorker: false, token: token)
            #expect(await service.engine.executor.answer(JSON.encode(["offer": ["_0": offer]])) == JSON.encode(true))
            let elsewhere = RunActor.Command.claim(dispatch: 1, token: token, host: "other", node: "beta")
            #expect(try await service.actors.call(SystemPath.run(id), elsewhere).answer == RunActor.Verdict.stale)
            try await eventually { service.engine.tokens.withLock { $0.count } == 1 }
            open.add(true)
            #expect(try await service.end(of: id).view.output == "hi")
            #expect(executions.all == [id])
        }
    }

    @Test("a run that has its answer waits for a place again, ahead of new runs")
    func returnsToPlace() async throws {
        let open = Recorder<Bool>()
        try await TestMesh.with([Self.waiter(holdsSlot: false) { !open.all.isEmpty }]) { service, mesh async throws in
            let first = try await service.start("a", "person")
            try await Self.untilParked(first, service)
            let second = try await service.start("a", "2")
            try await eventually { try await service.run(second).view.steps.count == 1 }
            let third = try await service.start("a", "3")
            _ = try await service.questions.resume(first, with: Answer(true))
            _ = try await mesh.settledActors("limit")
            #expect(try await service.run(first).view.waitingFor?.contains("max_concurrency") == true)
            let queue = try await service.actors.call(
                SystemPath.limit("a"), GateActor.Command.readQueue, as: [String].self)
            #expect(queue.answer == [first, third])
            open.add(true)
            for id in [first, second, third] { #expect(try await service.end(of: id).status == .completed) }
        }
    }

    @Test("a recursion deeper than max_concurrency fails and names the cycle", arguments: [2, 3, 7])
    func recursion(limit: Int) async throws {
        let agent = Agent("a", concurrencyMax: limit) { run in
            run.input == 0 ? "bottom" : try await run.call("a", .integer((run.input.integer ?? 0) - 1))
        }
        try await TestMesh.with([agent]) { service, _ async throws in
            #expect(try await service.finish("a", .integer(limit - 1)).output == "bottom")
            let error = try await service.finish("a", .integer(limit)).error
            #expect(error?.code == "deadlock")
            #expect(error?.message.hasSuffix("/meshnode/limit/a, which \(limit) of its callers hold") == true)
        }
    }

    @Test("of two runs that wait for each other's session, one fails and the other completes")
    func crossedSessions() async throws {
        let begun = Recorder<String>()
        let agent = Agent("a") { run in
            guard let other = run.input.string else { return "inner" }
            begun.add(other)
            try await eventually { Set(begun.all).count == 2 }
            return try await run.call("a", .null, session: other)
        }
        try await TestMesh.with([agent]) { service, _ async throws in
            let ids = [
                try await service.start("a", "y", session: "x"), try await service.start("a", "x", session: "y"),
            ]
            let views = [try await service.end(of: ids[0]).view, try await service.end(of: ids[1]).view]
            let message = views.compactMap(\.error?.message).joined()
            #expect(
                message.contains("waits for its session")
                    && ids.allSatisfy { message.contains("a (run \($0.prefix(8)))") })
            #expect(views.compactMap(\.error?.code) == ["deadlock"] && views.compactMap(\.output) == ["inner"])
        }
    }

    @Test("beyond the backlog a start is refused and stores nothing, while repeats and other agents are served")
    func backlog() async throws {
        var (settings, stuck) = (TestMesh.settings, RunTests.stuck)
        (settings.backlogMax, stuck.concurrencyMax) = (3, 1)
        try await TestMesh.with([stuck, RunTests.echo], settings: settings) { service, mesh async throws in
            try await RunTests.untilChunk(of: service.start("stuck"), service)
            let keyed = RunStart(agent: "stuck", input: 1, idempotencyKey: "k")
            let ids = [
                try await service.start(keyed), try await service.start("stuck"), try await service.start("stuck"),
            ]
            let error = await #expect(throws: MeshError.self) { try await service.start("stuck") }
            #expect(error?.code == .overloaded && error?.accepted == .no && error?.retryAfter != nil)
            #expect(try await mesh.settledActors("run").count == 4)
            #expect(try await service.start(keyed) == ids[0])
            #expect(try await service.finish("echo").status == .completed)
            _ = try await service.cancel(ids[1])
            _ = try await service.start("stuck")
        }
    }

    @Test("owners take turns, each with its oldest run, and ended runs leave the queue")
    func fairness() {
        var backlog = Backlog()
        func set(_ run: String, owner: String, created: UInt64, isOpen: Bool = true) {
            let work = RunWork(
                agent: "a", owner: owner, created: created, dispatch: 1, needsWorker: true, hasBegun: false,
                stage: .ready(due: nil))
            backlog.set(isOpen ? work : nil, of: run, in: Partition(index: 0), at: 0)
        }
        for number in [3, 1, 2] as [UInt64] { set("x\(number)", owner: "x", created: number) }
        for number in 0..<500 {
            for isOpen in [true, false] { set("z\(number)", owner: "x", created: 0, isOpen: isOpen) }
        }
        set("y1", owner: "y", created: 9)
        #expect(backlog.waitingForWorker == ["a": 4])
        #expect(
            (0..<5).map { _ in backlog.next(in: RunWork.Queue(agent: "a", needsWorker: true))?.run } == [
                "x1", "y1", "x2", "x3", nil,
            ])
    }

    @Test("a long queue at a gate keeps its order through cancels, and its record stays small")
    func longQueue() throws {
        let (gate, ids) = (GateActor.limit, (0..<700).map { "r\($0)" })
        var turn = ActorTurn(path: SystemPath.limit("a"), now: 0, state: ActorState())
        for id in ids + ["r699"] { try gate.handle(.enter(run: id, capacity: 1), in: &turn) }
        #expect(turn.state["gate"]?.count ?? .max < 400)
        let canceled = Set(ids[100..<420] + ids[690...])
        for id in canceled.sorted() { try gate.handle(.leave(run: id), in: &turn) }
        for id in ids where !canceled.contains(id) {
            #expect(try turn.load("gate", as: GateActor.Record.self)?.running == [id])
            try gate.handle(.leave(run: id), in: &turn)
        }
        #expect(turn.state.isEmpty)
    }

    @Test("runs that return to a limit keep their order, and do not change the limit")
    func returning() throws {
        let gate = GateActor.limit
        var turn = ActorTurn(path: SystemPath.limit("a"), now: 0, state: ActorState())
        for id in ["holder", "new"] { try gate.handle(.enter(run: id, capacity: 1), in: &turn) }
        for id in ["r1", "r2", "r3"] { try gate.handle(.enter(run: id, capacity: 10, returns: true), in: &turn) }
        for id in ["r2", "holder"] { try gate.handle(.leave(run: id), in: &turn) }
        try gate.handle(.enter(run: "r4", capacity: 10, returns: true), in: &turn)
        let record = try turn.load("gate", as: GateActor.Record.self)
        #expect(record?.running == ["r1"] && record?.waiting == ["r3", "r4", "new"])
    }

    @Test("a request that is repeated after its start was recorded keeps its place in the session")
    func orderThroughRetries() async throws {
        for seed in 0..<8 as Range<UInt64> {
            try await TestMesh.with([RunTests.echo], seed: seed) { service, _ async throws in
                var last = ""
                for number in 0..<6 {
                    // The node that took the first try died after the run actor's commit.
                    let start = RunStart(
                        agent: "echo", input: .integer(number), session: "s", idempotencyKey: "k\(number)")
                    let command = RunActor.Command.start(try service.request(for: start))
                    _ = try await service.actors.call(
                        SystemPath.run(digest("echo", "k\(number)")), command, as: Bool.self)
                    last = try await service.start(start)
                }
                _ = try await service.end(of: last)
                #expect(
                    try await service.sessions.session("s", of: "echo").messages.map(\.chat.content)
                        == (0..<6).map(String.init))
            }
        }
    }

    @Test("an attempt whose lease has ended asks before a step, and a silent one keeps its run until then")
    func lease() async throws {
        let (effects, thawed) = (Recorder<String>(), Recorder<Bool>())
        let agent = Agent("a") { run in
            let attempt = try #require(run.host as? Attempt)
            if attempt.number == 1 { await Task { try? await eventually { !thawed.all.isEmpty } }.value }
            defer { effects.add("left \(attempt.number)") }
            return try await attempt.execute(StepStart(key: "pay", kind: .step), mode: .lazy) { _ in
                effects.add("paid \(attempt.number)")
                return .null
            }.result?.value ?? .null
        }
        var settings = TestMesh.settings
        (settings.lease, settings.pollPeriod) = (.milliseconds(300), .seconds(600))
        try await TestMesh.with([agent], settings: settings) { service, mesh async throws in
            let id = try await service.start("a")
            let claim = try #require(try await service.record(of: id)?.open?.claim)
            // These turns are not committed. The leader's clock is a day ahead, which must not end the lease.
            try await eventually {
                var turn = ActorTurn(
                    path: SystemPath.run(id), now: wallClock() + 86_400_000,
                    state: mesh.memory.contents.actors[SystemPath.run(id)] ?? ActorState())
                try RunActor(host: service.engine).handle(.release(token: claim.token, .silent), in: &turn)
                return try JSON.decode(RunActor.Verdict.self, from: turn.answer.reply) != .declined
            }
            // The lease is rounded down to a millisecond.
            #expect(wallClock() + 1 >= claim.leaseEnd ?? .max)
            try await mesh.takeAway(SystemPath.run(id))
            _ = try await service.end(of: id)
            thawed.add(true)
            try await eventually { effects.all.contains("left 1") }
            #expect(effects.all == ["paid 2", "left 2", "left 1"])
        }
    }

    @Test("a failure of the mesh in a step or in the function is no result", arguments: [false, true])
    func meshFailure(inStep: Bool) async throws {
        let agent = Agent("a") { run in
            let (error, isFirst) = (MeshError(.unavailable, "no leader"), (run.host as? Attempt)?.number == 1)
            if isFirst, !inStep { throw error }
            return try await run.step("tool") { _ -> JSONValue in
                if isFirst { throw error }
                return "done"
            }.value
        }
        try await TestMesh.with([agent]) { service, _ async throws in
            let run = try await service.finish("a")
            #expect(run.output == "done" && run.attempts == 2)
        }
    }

    @Test("steps beyond the limit wait, and the run parks meanwhile")
    func queuedSteps() async throws {
        let agent = Agent("a") { run in
            _ = try await run.all(Array(0..<AgentLimits.openStepsMax + 2)) { _, branch -> Int in
                try await branch.sleep(for: .seconds(600))
                return 0
            }
            return .null
        }
        try await TestMesh.with([agent]) { service, _ async throws in
            let id = try await service.start("a")
            try await eventually { try await service.run(id).view.waitingFor == "250 steps (sleep) (parked)" }
        }
    }
}
