import MeshAPI
import MeshCore
import MeshModels
import MeshRuns
import Synchronization
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshServices
@testable import MeshStore

@Suite("Runs under faults", .timeLimit(.minutes(15)))
struct RunFaultTests {
    /// A model step, two tools and a child in parallel, a sleep, and a last model step. Each execution streams other text.
    static func agents(_ executions: Recorder<String>) -> [Agent] {
        @Sendable func speak(_ run: RunContext) async throws -> String {
            try await run.step("model") { step in
                executions.add("\(run.id) \(step.key)")
                for word in ["one ", "two ", "\(executions.all.count)"] {
                    step.chunk(word)
                    await Task.yield()
                }
                step.count(Usage(tokensIn: 1, tokensOut: 3))
                return true
            }.text
        }
        let main = Agent("main") { run in
            let history = try await run.conversation(lastExchanges: 1_000)
            _ = try await speak(run)
            let results = try await run.all([0, 1, 2]) { index, branch in
                guard index < 2 else { return try await branch.call("child", "question").text }
                return try await branch.step("tool", input: .integer(index)) { step in
                    executions.add("\(run.id) \(step.key)")
                    return "tool \(index)"
                }.value
            }
            try await run.sleep(for: .milliseconds(1))
            let answer = try await speak(run)
            run.remember(ChatMessage(.user, run.input.text))
            return [
                "results": .array(results.map(JSONValue.string)), "answer": .string(answer),
                "history": .integer(history.count),
            ]
        }
        return [main, Agent("child") { .string(try await speak($0)) }]
    }

    static func check(_ id: String, _ events: [RunEvent], _ executions: Recorder<String>, _ service: AgentService)
        async throws
    {
        let history = try await service.run(id)
        var recorded: [String: String] = [:]
        for run in [id] + history.view.steps.compactMap(\.child) {
            let begun = try await service.checkJournal(of: run)
            for (key, count) in begun { #expect(executions.all.count { $0 == "\(run) \(key)" } <= count) }
            let steps = try await service.run(run)
            for key in begun.keys { recorded["\(steps.record.agent) \(key)"] = steps.outcome(of: key).text }
        }
        #expect(events.texts == recorded)
        #expect(events.first?.kind == .started && events.first?.body.run == id)
        #expect(events.last?.kind.rawValue == history.view.status.rawValue && events.last?.body.run == id)
        guard history.view.status == .completed else { return }
        #expect(history.view.output?["results"] == ["tool 0", "tool 1", .string(recorded["child model#0"] ?? "")])
        #expect(history.view.output?["answer"]?.string == recorded["main model#1"])
        #expect(history.view.usage == Usage(tokensIn: 3, tokensOut: 9))
    }

    @Test("a run completes with a fault before or after any of its commands", arguments: Fault.allCases)
    func everyCommand(fault: Fault) async throws {
        // The start, two finishes, five steps that begin and end, and two waits.
        for position in 0..<15 {
            let executions = Recorder<String>()
            try await TestMesh.with(Self.agents(executions), faults: Faults { $0 == position ? fault : nil }) {
                service, mesh async throws in
                let id = try await service.start("main")
                let events = try await service.allEvents(of: id)
                #expect(events.last?.kind == .completed, "fault at command \(position)")
                #expect(mesh.commands.load(ordering: .relaxed) > position)
                try await Self.check(id, events, executions, service)
            }
        }
    }

    @Test(
        "with random faults and cancels every run ends once, and sessions keep their order",
        arguments: 0..<12 as Range<UInt64>)
    func seeded(seed: UInt64) async throws {
        let executions = Recorder<String>()
        let faults = Faults { number in
            var random = RandomSource(seed: seed << 32 | UInt64(number))
            return Int.random(in: 0..<6, using: &random) == 0 ? Fault.allCases.randomElement(using: &random) : nil
        }
        var settings = TestMesh.settings
        settings.attemptsMax = 1_000
        try await TestMesh.with(Self.agents(executions), seed: seed, settings: settings, faults: faults) {
            service, mesh async throws in
            var random = RandomSource(seed: seed)
            var ids: [String] = []
            for number in 0..<8 {
                let start = RunStart(
                    agent: "main", input: .integer(number), session: "s\(number % 2)", idempotencyKey: "k\(number)")
                ids.append(try await service.start(start))
                #expect(try await service.start(start) == ids.last)
            }
            let (victim, cancelAfter) = (Int.random(in: 0..<8, using: &random), Int.random(in: 0..<12, using: &random))
            try await withThrowingTaskGroup { group in
                for (number, id) in ids.enumerated() {
                    group.addTask {
                        var events: [RunEvent] = []
                        try await service.events(of: id).read { batch in
                            let before = events.count
                            events += batch
                            if number == victim, (before..<events.count).contains(cancelAfter) {
                                _ = try await service.cancel(id)
                            }
                        }
                        #expect(events.last?.kind == .completed || number == victim)
                        try await Self.check(id, events, executions, service)
                    }
                }
                try await group.waitForAll()
            }
            for parity in 0..<2 {
                let messages = try await service.sessions.session("s\(parity)", of: "main").messages.map(\.chat)
                let inputs = messages.compactMap { Int($0.content) }
                #expect(inputs.filter { $0 != victim } == stride(from: parity, to: 8, by: 2).filter { $0 != victim })
                for (count, message) in messages.enumerated() {
                    guard let number = Int(message.content) else {
                        // If the node closes the canceled run, it adds the message and a note in place of an answer.
                        #expect(message.content == "[canceled]" && messages[..<count].last?.content == "\(victim)")
                        continue
                    }
                    guard number != victim else { continue }
                    #expect(try await service.run(ids[number]).view.output?["history"] == .integer(count))
                }
            }
            #expect(try await mesh.settledActors("run").count <= 16)
        }
    }

    @Test("a stream resumed after any event gives the rest, and the recorded text")
    func resumption() async throws {
        let executions = Recorder<String>()
        try await TestMesh.with(Self.agents(executions), faults: Faults { $0 == 2 ? .crashBefore : nil }) {
            service, _ async throws in
            let id = try await service.start("main")
            let events = try await service.allEvents(of: id)
            func outline(_ events: [RunEvent]) -> [String] {
                events.filter { $0.kind != .chunk && $0.kind != .reset }.map {
                    "\($0.body.run) \($0.kind) \($0.body.step ?? "")"
                }.sorted()
            }
            for (index, event) in events.enumerated() {
                let resumed = events[...index] + (try await service.allEvents(of: id, after: event.cursor))
                #expect(Array(resumed).texts == events.texts)
                #expect(outline(Array(resumed)) == outline(events))
            }
            let child = events.indices.filter { events[$0].body.agent == "child" }
            let call = events.indices.filter { events[$0].body.data["kind"] == "agent" }
            #expect(call.count == 2 && child.allSatisfy { call[0] < $0 && $0 < call[1] })
            await #expect(throws: MeshError.self) { try await service.allEvents(of: id, after: "other.3") }
        }
    }

    @Test("only attempts that record nothing count towards the limit")
    func attemptLimit() async throws {
        let long = Agent("long") { run in
            for index in 0..<10 { _ = try await run.step("tool") { _ in index } }
            return "done"
        }
        // Each attempt claims, begins, ends and dies.
        try await TestMesh.with([long], faults: Faults { $0 % 3 == 2 && $0 < 30 ? .crashAfter : nil }) {
            service, _ async throws in
            let run = try await service.finish("long")
            #expect(run.status == .completed && run.attempts == 11)
        }
        try await TestMesh.with([long], faults: Faults { $0 % 2 == 1 ? .crashAfter : nil }) { service, _ async throws in
            let run = try await service.finish("long")
            #expect(run.error?.code == "attempts_exhausted" && run.attempts == 5)
        }
    }

    @Test(
        "an interrupted step keeps its idempotency key, and one marked once is not executed again",
        arguments: [false, true])
    func repeats(once: Bool) async throws {
        let keys = Recorder<String>()
        let agent = Agent("pay") { run in
            _ = try await run.step("tool", once: once) { step in
                keys.add(step.idempotencyKey)
                return true
            }
            return "paid"
        }
        try await TestMesh.with([agent], faults: Faults { $0 == 2 ? .crashBefore : nil }) { service, _ async throws in
            let run = try await service.finish("pay")
            #expect(run.error?.code == (once ? "outcome_unknown" : nil))
            #expect(keys.all.count == (once ? 1 : 2) && Set(keys.all).count == 1)
        }
    }

    @Test("code that diverges from the journal stalls the run until it matches again")
    func divergence() async throws {
        let input = Mutex<JSONValue>("old")
        let agent = Agent("a") { run in
            _ = try await run.step("tool", input: input.withLock { $0 }) { _ in
                input.withLock { $0 = "new" }
                return true
            }
            return "done"
        }
        try await TestMesh.with([agent], faults: Faults { $0 == 2 ? .crashAfter : nil }) { service, _ async throws in
            let id = try await service.start("a")
            try await eventually {
                try await service.run(id).view.waitingFor?.contains("step tool#0 was recorded") == true
            }
            input.withLock { $0 = "old" }
            #expect(try await service.end(of: id).view.output == "done")
        }
    }

    @Test("a run does not park on one branch while another is computing")
    func computingBranch() async throws {
        let agent = Agent("a") { run in
            try await run.race([0, 1]) { index, branch in
                if index == 0 { try await branch.sleep(for: .seconds(3_600)) }
                try await Task.sleep(for: TestMesh.settings.parkAfter * 10)
                return JSONValue.integer(index)
            }
        }
        try await TestMesh.with([agent]) { service, _ async throws in
            let run = try await service.finish("a")
            #expect(run.output == 1 && run.attempts == 1)
        }
    }

    @Test("a replay sees the recorded winner of a race, and the recorded time and chance")
    func replayedValues() async throws {
        let seen = Recorder<JSONValue>()
        let agent = Agent("a") { run in
            let isFirst = seen.all.isEmpty
            let winner = try await run.race([0, 1]) { index, branch in
                if index == 0, isFirst { try await hang() }
                return try await branch.step("tool") { _ in index }.value
            }
            seen.add([
                .integer(winner), .integer(Int(try await run.now())), .number(try await run.random()),
                .string(try await run.uuid()),
            ])
            return .null
        }
        // The eleven commands before the finish are the claim and five steps.
        try await TestMesh.with([agent], faults: Faults { $0 == 11 ? .crashBefore : nil }) { service, _ async throws in
            #expect(try await service.finish("a").attempts == 2)
            #expect(seen.all.count == 2 && Set(seen.all).count == 1 && seen.all[0].array?.first == 1)
        }
    }
}
