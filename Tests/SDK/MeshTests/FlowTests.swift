import Mesh
import Testing

@Suite("Typed flows", .timeLimit(.minutes(3)))
struct FlowTests {
    let system = AgentSystem()

    @Test("a flow has the written form of kind: Flow, and is read back from it")
    func writtenForm() async throws {
        let flow = Flow(Doubler()).then(Flow(Failing(), timeout: .seconds(5)).fallback(to: Doubler())).named("twice")
        let fallback: JSONValue = ["try": ["agent": "Failing", "timeout": 5], "fallback_to": "Doubler"]
        let spec: JSONValue = ["flow": ["Doubler", fallback]]
        #expect(try flow.definition["spec"] == spec)
        for text in [try flow.yaml, try flow.definition.json] {
            let read = try Flow<Int, Int>(definition: text, agents: [Doubler(), Failing()])
            #expect(try read.definition == flow.definition)
            #expect(try await self.system.ask(read, 3) == 12)
        }
    }

    @Test("concurrent nodes have typed outputs")
    func concurrency() async throws {
        #expect(try await self.system.ask(Flow(Doubler()).zip(Counting()), Pair(1, 2)) == Pair(2, [0, 1]))
        #expect(try await self.system.ask(Flow.all(Doubler(), Counting()), 1) == Pair(2, [0]))
        #expect(try await self.system.ask(Flow.all([Doubler(), Flow(Doubler()).then(Doubler())]), 1) == [2, 4])
        #expect(try await self.system.ask(Flow.zip([Doubler(), Doubler()]), [1, 2]) == [2, 4])
        let quorum = try await self.system.ask(Flow.atLeast(1, of: [Failing(), Doubler()]), 4)
        #expect(quorum.succeeded == [8] && quorum.failed.map(\.code) == ["handler_error"])
        #expect(await code { try await self.system.ask(Flow.race([Hanging(), Failing()]), 0) } == "handler_error")
    }

    @Test("loops, branches and recovery")
    func control() async throws {
        let growing = FunctionAgent("growing") { (number: Int, _) -> LoopControl<Int, String> in
            number > 10 ? .done("\(number)") : .continue(2 * number)
        }
        #expect(try await self.system.ask(Flow.loop(growing), 3) == "12")
        #expect(await code { try await self.system.ask(Flow.loop(maxIterations: 2, growing), 0) } == "max_iterations")
        let adding = FunctionAgent("adding") { (pair: Pair<Int, Int>, _) -> Pair<LoopControl<Int, Int>, Int> in
            Pair(pair.first == 0 ? .done(pair.second) : .continue(pair.first - 1), pair.first + pair.second)
        }
        #expect(try await self.system.ask(Flow.loop(state: 100, adding), 3) == 106)
        let choosing = Flow(Doubler()).branch(on: "input > 2", then: Doubler(), otherwise: Failing())
            .recover(with: FunctionAgent("excuse") { (error: AgentError, _) in -error.code.count })
        #expect(try await self.system.ask(choosing, 2) == 8)
        #expect(try await self.system.ask(choosing, 1) == -13)
    }

    @Test("an aggregator's directive reaches the next layer")
    func directives() async throws {
        let obeying = FunctionAgent("obeying") { (task: Directed<String>, _) in task.value + (task.directive ?? ".") }
        let directing = FunctionAgent("directing") { (all: Proposals<String, String>, _) in
            Directed(all.succeeded.joined(), directive: "!")
        }
        let layer = MixtureLayer(directing: [obeying], aggregator: directing)
        #expect(try await self.system.ask(Flow.mixture([layer, layer]), "a") == "a.!")
    }

    @Test("a mistake in a flow is thrown by its first use")
    func mistakes() async {
        let flows: [Flow<Int, Int>] = [.race([]), .mixture([]), .expression("1 +"), Flow(Doubler()).retry(attempts: 0)]
        for flow in flows {
            #expect(await code { try await self.system.ask(flow, 0) } == "invalid_flow")
            #expect(await code { try flow.yaml } == "invalid_flow")
            #expect(await code { try await MeshWorker(agents: [flow], nodes: Nodes([])).run() } == "invalid_flow")
        }
        #expect(await code { try Flow<Int, Int>(definition: "kind: [") } == "invalid_flow")
        #expect(await code { try Flow(Doubler()).divert(to: Flow(Doubler())).yaml } == "invalid_flow")
        #expect(
            await code { try await MeshWorker(agents: [Flow(Doubler())], nodes: Nodes([])).run() } == "invalid_flow")
    }
}
