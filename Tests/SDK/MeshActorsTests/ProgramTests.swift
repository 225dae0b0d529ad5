import MeshActors
import Testing

@Suite struct ActorProgramTests {
    private let program = ActorProgram.spawn("visits") { Counter() }.flatMap { counter in
        counter.tell(1).flatMap { counter.ask(2) }.flatMap { total in counter.stop().map { "total \(total)" } }
    }

    @Test("a program runs on real actors, as often as wanted") func real() async throws {
        try await withSystem { system in
            for _ in 0..<2 {
                let result = try await system.run(self.program)
                #expect(result == "total 3")
            }
            await expect(.notFound) { try await system.run(.lookup("visits", as: Counter.self)) }
        }
    }

    @Test("the mock records the operations and supplies the replies") func mock() async throws {
        let mock = MockInterpreter { _, _ in 42 }
        #expect(try await mock.run(self.program) == "total 42")
        #expect(
            mock.operations.map(\.description) == [
                "spawn visits", "tell /mock/visits 1", "ask /mock/visits 2", "stop /mock/visits",
            ])
        await expect(.wrongType) { try await MockInterpreter().run(self.program) }
    }

    @Test("a stop delivers the queued tells only if it drains", arguments: [true, false])
    func stop(draining: Bool) async throws {
        try await withSystem { system in
            let (gate, journal) = (Gate(), Journal())
            let actor = try await system.spawn(mailbox: .bounded(100_000)) { Probe() }
            try await actor.hold(gate)
            let address = actor.address
            let tells = ["a", "b", "c"].reduce(ActorProgram<Void>.just(())) { program, name in
                program.flatMap { address.tell { _ in journal.add(name) } }
            }
            try await system.run(tells)
            async let stopped: Void = system.run(address.stop(draining: draining))
            // The actor refuses messages once the stop has begun. The probes that it took before do nothing.
            try await eventually { (try? await actor.tell { _ in }) == nil }
            gate.open()
            try await stopped
            #expect(journal.all == (draining ? ["a", "b", "c"] : []))
            await expect(.notFound) { try await system.run(.lookup(address.path, as: Probe.self)) }
        }
    }

    @Test("the mock records a stop that drains, and an interpreter that cannot drain refuses it")
    func drainingElsewhere() async throws {
        struct Minimal: ActorInterpreter {
            func perform(_ operation: ActorOperation) -> any Sendable { () }
        }
        let (first, second) = (ActorAddress<Counter>("/a"), ActorAddress<Counter>("/b"))
        let program = first.stop(draining: false).flatMap { second.stop(draining: true) }
        let mock = MockInterpreter()
        try await mock.run(program)
        #expect(mock.operations.map(\.description) == ["stop /a", "stop /b"])
        #expect(mock.drainedPaths == ["/b"])
        await expect(.invalidArgument) { try await Minimal().run(program) }
    }

    @Test("long programs need no stack") func long() async throws {
        @Sendable func count(from number: Int) -> ActorProgram<Int> {
            number == 50_000 ? .just(number) : ActorProgram.just(number + 1).flatMap(count)
        }
        let chained = (0..<50_000).reduce(count(from: 0)) { program, _ in program.map { $0 + 1 } }
        #expect(try await MockInterpreter().run(chained) == 100_000)
    }
}
