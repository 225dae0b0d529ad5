import Mesh
import Testing

private enum Till: ActorInterface { static let path = "/tills/{user}" }

private struct Ring: ActorCall {
    typealias Actor = Till
    typealias Reply = Int
}

@Suite("Retries that take another path", WithNode(), .serialized, .timeLimit(.minutes(3)))
struct RetryTests {
    private let isDown = Shared(true)
    private let paid = Shared([String]())

    /// It checks and pays four orders, and raises its first error at the end. The check of B is down.
    private func billing(_ name: String, showsInput: Bool) -> FunctionAgent<Int, [String]> {
        FunctionAgent(name) { [isDown, paid] (_: Int, run) in
            var (receipts, errors) = ([String](), [any Error]())
            for order in ["A", "B", "C", "D"] {
                do {
                    try await run.step("check", input: order) { _ -> Int in
                        if order == "B", isDown.value { throw Failing.Refusal() }
                        return 0
                    }
                    let receipt = try await run.step("pay", input: showsInput ? order : nil, once: true) { _ in
                        paid.change { $0.append(order) }
                        return order
                    }
                    receipts.append(receipt)
                } catch let error where !(error is CancellationError) {
                    errors.append(error)
                }
            }
            if let error = errors.first { throw error }
            return receipts
        }
    }

    /// Gives `body` the id of a run that has failed, and whose cause is gone.
    private func withFailedRun(of agent: FunctionAgent<Int, [String]>, _ body: (String) async throws -> Void)
        async throws
    {
        let worker = MeshWorker(agents: [agent], nodes: WithNode.nodes, logger: quiet)
        try await WithNode.with(worker, serving: agent.name) {
            let run = try await WithNode.client.run(agent, 0)
            #expect(await code { try await run.output } == "handler_error")
            self.isDown.change { $0 = false }
            try await body(run.id)
        }
    }

    @Test("the closure of a step cannot call an actor, since each try would send the message again")
    func actorInStep() async throws {
        let agent = FunctionAgent("pays-in-step") { (_: Int, run: RunContext) async throws -> Int in
            try await run.step("pay", retry: RetryPolicy(attempts: 2, delay: .zero)) { _ -> Int in
                try await run.actor(Till.self, "ann").ask(Ring())
            }
        }
        let worker = MeshWorker(agents: [agent], nodes: WithNode.nodes, logger: quiet)
        try await WithNode.with(worker, serving: agent.name) {
            let run = try await WithNode.client.run(agent, 0)
            #expect(await code { try await run.output } == "not_permitted")
        }
    }

    private func doubt(of run: String) async throws -> RetryPreview.Unsettled {
        // A run that still executes has no preview.
        try await eventually("the run stalls") {
            let preview = try? await WithNode.client.previewRetry(run)
            return preview?.unsettled.isEmpty == false
        }
        return try #require(try await WithNode.client.previewRetry(run).unsettled.first)
    }

    @Test("a step's input tells it from the others of its name")
    func visibleInput() async throws {
        try await self.withFailedRun(of: self.billing("visible", showsInput: true)) { failed in
            let stalled = try await WithNode.client.retry(failed, output: [String].self)
            let doubt = try await self.doubt(of: stalled.id)
            #expect(doubt.step == "pay#1" && doubt.input == "B")
            #expect(doubt.candidates.map(\.result) == ["C", "D"])
            let retry = try await WithNode.client.retry(stalled.id, matchByInput: true, output: [String].self)
            #expect(try await retry.output == ["A", "B", "C", "D"])
            #expect(self.paid.value == ["A", "C", "D", "B"])
        }
    }

    @Test("a person settles each step that hides its input")
    func hiddenInput() async throws {
        try await self.withFailedRun(of: self.billing("hidden", showsInput: false)) { failed in
            var run = try await WithNode.client.retry(failed, output: [String].self)
            for settlement: Settlement in [.execute, .result("C"), .result("D")] {
                let doubt = try await self.doubt(of: run.id)
                #expect(doubt.reason.contains("shows no input"))
                run = try await WithNode.client.retry(run.id, settlements: [doubt.step: settlement])
            }
            #expect(try await run.output == ["A", "B", "C", "D"])
            #expect(self.paid.value == ["A", "C", "D", "B"])
        }
    }
}
