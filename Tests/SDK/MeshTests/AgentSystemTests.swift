import Mesh
import Testing

@Suite("The agent system", .timeLimit(.minutes(3)))
struct AgentSystemTests {
    struct Greeter: Agent {
        var greeting: String
        /// Each value has them in another order.
        let numbers = Set<Int>(0..<50)

        func execute(_ name: String, in run: RunContext) -> String { "\(self.greeting) \(name)" }
    }

    struct Endless: Agent {
        func execute(_ depth: Int, in run: RunContext) async throws -> Int { try await run.ask(self, depth + 1) }
    }

    @Test("the id of a run in progress is refused, and is free after it")
    func ids() async throws {
        let system = AgentSystem()
        let run = try system.run(Hanging(), 0, id: "one")
        #expect(await code { try system.run(Doubler(), 0, id: "one") } == "duplicate_run")
        #expect(await system.abort("one"))
        #expect(await code { try await run.output } == "canceled")
        #expect(await !system.abort("one"))
        #expect(try await system.run(Doubler(), 2, id: "one").output == 4)
    }

    @Test("the tries of a step share their idempotency key, and the chunks of a failed one are withdrawn")
    func retries() async throws {
        let run = try await Place.process.run(persistent, 0)
        let kinds = try await run.reduce(into: [AgentEvent.Kind]()) { $0.append($1.kind) }
        #expect(kinds.filter { $0 == .chunk || $0 == .reset } == [.chunk, .reset, .chunk])
        let keys = try await run.output
        #expect(keys.count == 3 && Set(keys).count == 1)
    }

    @Test("a cancel undoes steps in reverse, also those of a race's loser")
    func undo() async throws {
        let ticket = Hanging.ticket()
        let run = try await Place.process.run(booking, ticket)
        try await eventually("the steps are done") { Hanging.started.value.contains(ticket) }
        try await run.abort()
        #expect(await code { try await run.output } == "undo_failed")
        #expect(try await run.status == .canceled)
        #expect(undone.value[ticket] == ["car", "hotel", "hotel", "flight"])
    }

    @Test("a failure undoes steps and completed children in reverse if the agent says so")
    func undoOnFailure() async throws {
        let ticket = Hanging.ticket()
        let run = try await Place.process.run(Touring(), [ticket, 0])
        #expect(await code { try await run.output } != "undo_failed")
        #expect(try await run.status == .failed)
        #expect(undone.value[ticket] == ["last 0", "last 1", "first 1", "first 0"])
    }

    @Test("a run can abort itself")
    func abortsItself() async throws {
        let system = AgentSystem()
        let quitter = FunctionAgent<Int, Bool>("quitter") { _, run in
            await system.abort(run.id)
            try Task.checkCancellation()
            return true
        }
        let run = try system.run(quitter, 0)
        #expect(await code { try await run.output } == "canceled")
    }

    @Test("a shutdown aborts runs, and refuses new ones")
    func shutdown() async throws {
        let system = AgentSystem()
        let run = try system.run(Hanging(), 0)
        await system.shutdown()
        #expect(try await run.status == .canceled)
        #expect(await code { try system.run(Doubler(), 0) } == "unavailable")
    }

    @Test("progress keeps its type")
    func progress() async throws {
        let event = try await AgentSystem().run(Doubler(), 1).first { $0.kind == .progress }
        #expect(try event?.value(as: String.self) == "doubling")
    }

    @Test("two different agents cannot have one name")
    func names() async throws {
        #expect(await code { try AgentSystem(agents: [Doubler(), Doubler()]) } == "duplicate_name")
        #expect(await code { try AgentSystem(agents: [Flow(Doubler()).named("a b")]) } == "invalid_argument")
        let mixed = Flow(Greeter(greeting: "hi")).then(Greeter(greeting: "ho"))
        #expect(await code { try await AgentSystem().ask(mixed, "ann") } == "duplicate_name")
        let repeated = Flow(Greeter(greeting: "hi")).then(Greeter(greeting: "hi"))
        #expect(try await AgentSystem().ask(repeated, "ann") == "hi hi ann")
    }

    @Test("an agent that asks itself for ever, or a person whom nobody can reach, fails")
    func noHang() async {
        #expect(await code { try await AgentSystem().ask(Endless(), 0) } == "too_deep")
        #expect(await code { try await AgentSystem().ask(approving, "") } == "not_durable")
    }

    @Test("a bad address is refused", arguments: ["node:7950", "ftp://node", "http://node/v1", "http://node:0", ""])
    func addresses(text: String) async {
        #expect(await code { try NodeClient(nodes: Nodes([text])) } == "invalid_argument")
    }
}
