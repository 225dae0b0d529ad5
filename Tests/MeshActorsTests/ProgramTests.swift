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

    @Test("long programs need no stack") func long() async throws {
        @Sendable func count(from number: Int) -> ActorProgram<Int> {
            number == 50_000 ? .just(number) : ActorProgram.just(number + 1).flatMap(count)
        }
        let chained = (0..<50_000).reduce(count(from: 0)) { program, _ in program.map { $0 + 1 } }
        #expect(try await MockInterpreter().run(chained) == 100_000)
    }
}
