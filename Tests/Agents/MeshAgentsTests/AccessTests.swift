import MeshAPI
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors
@testable import MeshStore

@Suite("Callers and their budgets")
struct AccessTests {
    @Test(
        "a star in a pattern matches any text",
        arguments: [
            ("a.b", "a.b", true), ("a.b", "a.bc", false), ("*", "a", true), ("a.*", "a.b.c", true), ("a.*", "a", false),
            ("*.b", "a.b", true), ("a*a", "a", false), ("a*b*b", "abb", true), ("a*b*b", "ab", false),
        ])
    func patterns(pattern: String, name: String, matches: Bool) {
        #expect(Caller(id: "k", role: .invoker, agents: [pattern]).mayUse(name) == matches)
    }

    @Test("a caller without credentials sees no run")
    func anonymous() { #expect(!Caller.anonymous.maySee(runOf: "a", owner: nil)) }

    @Test("a budget counts a repeated charge once, does not overflow, and starts again the next day")
    func budget() throws {
        var state = ActorState()
        func total(_ command: BudgetActor.Command, at now: UInt64 = 0) throws -> Int {
            var turn = ActorTurn(path: SystemPath.budget("k"), now: now, state: state)
            try BudgetActor().handle(command, in: &turn)
            state = turn.state
            return try JSON.decode(from: turn.answer.reply)
        }
        #expect(try total(.charge(tokens: 5, id: "a")) == 5)
        #expect(try total(.charge(tokens: 5, id: "a")) == 5)
        #expect(try total(.charge(tokens: -9, id: "b")) == 5)
        #expect(try total(.charge(tokens: .max, id: "c")) == .max)
        #expect(try total(.read, at: BudgetActor.day - 1) == .max)
        #expect(try total(.read, at: BudgetActor.day) == 0)
        #expect(try total(.charge(tokens: 2, id: "d"), at: BudgetActor.day) == 2)
    }
}
