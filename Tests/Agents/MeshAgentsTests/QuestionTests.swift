import Logging
import MeshAPI
import MeshCore
import MeshRuns
import Testing

@testable import MeshAgents
@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors
@testable import MeshServices
@testable import MeshStore

@Suite("Questions and budgets", .timeLimit(.minutes(15)))
struct QuestionTests {
    static let asker = Agent("asker") { run in
        let answer = try await run.ask("Publish?", schema: ["type": "boolean"])
        return [answer.input, .string(answer.by ?? "")]
    }

    static func code(of body: () async throws -> Void) async -> MeshError.Code? {
        do { try await body() } catch { return (error as? MeshError)?.code }
        return nil
    }

    @Test("the first valid answer holds, and the others change nothing")
    func firstAnswer() async throws {
        try await TestMesh.with([Self.asker]) { service, _ async throws in
            let id = try await service.start("asker")
            let question = try #require(try await service.endOrQuestion(of: id).view.question)
            #expect(try await service.run(id).view.status == .inputRequired && question.prompt == "Publish?")
            #expect(
                await Self.code { _ = try await service.questions.resume(id, with: Answer("maybe")) }
                    == .invalidArgument)
            #expect(
                await Self.code { _ = try await service.questions.resume(id, with: Answer(true), to: "other") }
                    == .notFound)
            try await eventually { try await service.run(id).view.waitingFor?.hasSuffix("(parked)") == true }

            async let ann = Self.code {
                _ = try await service.questions.resume(id, with: Answer(true, by: "ann"), to: question.id)
            }
            async let bob = Self.code {
                _ = try await service.questions.resume(id, with: Answer(false, by: "bob"), to: question.id)
            }
            let codes = await [ann, bob]
            #expect(Set(codes) == [nil, .conflict])
            let run = try await service.end(of: id).view
            #expect(run.output == (codes[0] == nil ? [true, "ann"] : [false, "bob"]))
            #expect(run.steps.first?.answer?.by == (codes[0] == nil ? "ann" : "bob") && run.questions.isEmpty)
        }
    }

    @Test(
        "the questions of children show on their parent, and are answered through it", arguments: 0..<8 as Range<UInt64>
    )
    func descendants(seed: UInt64) async throws {
        let parent = Agent("parent") { run in
            .array(try await run.all([0, 1]) { try await $1.call("asker", .integer($0)) })
        }
        try await TestMesh.with([parent, Self.asker], seed: seed) { service, _ async throws in
            let id = try await service.start("parent", session: "s")
            try await eventually { try await service.run(id).view.questions.count == 2 }
            #expect(
                await Self.code { _ = try await service.questions.resume(id, with: Answer(true)) } == .invalidArgument)
            await #expect(throws: InputRequired.self) { try await service.start("parent", session: "s") }
            let first = try await service.run(id).view.questions[0]
            #expect(
                try await service.questions.resume(id, with: Answer(true, by: "x"), to: first.id).view.questions.count
                    == 1)
            _ = try await service.questions.resume(id, with: Answer(true, by: "x"))
            #expect(try await service.end(of: id).view.output == [[true, "x"], [true, "x"]])
            let events = try await service.allEvents(of: id).filter { $0.kind == .inputRequired }
            #expect(events.count { $0.body.run == id } == 2)
        }
    }

    @Test("a question expires, and canceling a run closes its questions")
    func closing() async throws {
        let hasty = Agent("hasty") { try await $0.ask("Now?", timeout: .milliseconds(10)).input }
        let parent = Agent("parent") { try await $0.call("asker", "hi") }
        try await TestMesh.with([hasty, parent, Self.asker]) { service, _ async throws in
            #expect(try await service.finish("hasty").error?.code == "question_expired")
            let id = try await service.start("parent")
            let question = try #require(try await service.endOrQuestion(of: id).view.question)
            #expect(try await service.cancel(id).view.question == nil)
            #expect(try await service.end(of: question.run).view.status == .canceled)
            #expect(
                await Self.code { _ = try await service.questions.resume(id, with: Answer(true), to: question.id) }
                    == .conflict)
        }
    }

    @Test("the timeout stands still while a question is open")
    func timeout() throws {
        let path = SystemPath.run("r")
        var request = RunRequest(
            agent: "a", input: .null, variables: [:], definition: StoredAgent(kind: "Test", spec: "a"), retention: .zero
        )
        request.timeout = 1_000
        let mesh = InMemoryMesh(node: NodeID(high: 1, low: 1), name: "alpha") { _ in nil }
        let engine = Engine(mesh: mesh, catalog: AgentCatalog([:]), logger: Logger(label: "test"))
        var state = ActorState()
        func timers(_ command: RunActor.Command, at now: UInt64) throws -> [TurnAnswer.Timer.Rhythm] {
            var turn = ActorTurn(path: path, now: now, state: state)
            try RunActor(host: engine).handle(command, in: &turn)
            state = turn.state
            return turn.answer.timers.filter { $0.name == "timeout" }.map(\.rhythm)
        }
        let question = Question(id: "q", prompt: "", schema: [:], run: "child", agent: "b", step: "s", deadline: nil)
        #expect(try timers(.start(request), at: 0) == [.once(.after(1_000))])
        #expect(try timers(.asked(question), at: 300) == [.never])
        #expect(try timers(.timedOut, at: 1_000) == [])
        #expect(try timers(.settled(questions: ["q"]), at: 9_000) == [.once(.after(700))])
    }

    @Test("a budget holds for a run together with the children that are still open")
    func budget() async throws {
        let spender = Agent("spender") { run in
            _ = try await run.step("model") { step -> JSONValue in
                step.count(Usage(tokensIn: 40, tokensOut: 20))
                return .null
            }
            try await run.sleep(for: .seconds(3_600))
            return .null
        }
        let parent = Agent("parent") { run in
            .array(try await run.all([0, 1]) { try await $1.call("spender", .integer($0)) })
        }
        try await TestMesh.with([parent, spender]) { service, _ async throws in
            var start = RunStart(agent: "parent", input: .null)
            start.budget = Budget(tokens: 100)
            let run = try await service.end(of: service.start(start)).view
            #expect(run.error?.code == "budget_exceeded" && run.usage == Usage(tokensIn: 80, tokensOut: 40))
        }
    }
}
