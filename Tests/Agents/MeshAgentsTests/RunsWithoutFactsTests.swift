import MeshAPI
import MeshCore
import MeshRuns
import Testing

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors
@testable import MeshServices
@testable import MeshStore

@Suite("Runs whose steps a retry cannot recognize", .timeLimit(.minutes(15)))
struct RunsWithoutFactsTests {
    /// Records every step with the name `pay` without its facts.
    private static let withoutFacts = Faults(
        tamper: { command, _ in
            switch command {
            case .begin(let attempt, let ordinal, var step, let wait) where step.name == "pay":
                step.facts = nil
                command = .begin(attempt: attempt, ordinal: ordinal, step: step, wait: wait)
            case .record(let attempt, let ordinal, var start, let end, let lasted) where start.name == "pay":
                start.facts = nil
                command = .record(attempt: attempt, ordinal: ordinal, start: start, end: end, milliseconds: lasted)
            default: break
            }
        }, at: { _ in nil })

    /// The agent `payer` pays and then fails, and `shop` calls it.
    private static func agents(notingPaymentsIn payments: Recorder<String>) -> [Agent] {
        let payer = Agent("payer") { run in
            _ = try await run.step("tool", name: "pay", once: true) { _ in
                payments.add(run.id)
                return true
            }
            throw AgentError(.toolFailed, "the mail server is down")
        }
        return [payer, Agent("shop") { try await $0.call("payer", .null) }]
    }

    private func checkIsRefused(_ id: String, _ request: RetryRequest, naming cause: String, by service: AgentService)
        async
    {
        let ofPreview = await #expect(throws: MeshError.self) { try await service.retries.preview(id, request) }
        let ofRetry = await #expect(throws: MeshError.self) { try await service.retries.retry(id, request) }
        for error in [ofPreview, ofRetry] {
            #expect(error?.code == .conflict)
            #expect(error?.message.contains(cause) == true)
        }
    }

    @Test("their retry, their fork and the previews of both are refused")
    func refusal() async throws {
        let payments = Recorder<String>()
        let agents = Self.agents(notingPaymentsIn: payments)
        try await TestMesh.with(agents, faults: Self.withoutFacts) { service, _ async throws in
            let run = try await service.finish("payer")
            for request in [RetryRequest(), RetryRequest(forkingFrom: "pay")] {
                await self.checkIsRefused(run.id, request, naming: "run \(run.id) cannot be retried", by: service)
            }
            #expect(try await service.run(run.id).view.retriedAs == nil)
            #expect(payments.all == [run.id])
        }
    }

    @Test("the retry of a parent is refused until the child's step gets a result")
    func child() async throws {
        let payments = Recorder<String>()
        let agents = Self.agents(notingPaymentsIn: payments)
        try await TestMesh.with(agents, faults: Self.withoutFacts) { service, _ async throws in
            let run = try await service.finish("shop")
            let call = try #require(run.steps.first?.key)
            var request = RetryRequest()
            await self.checkIsRefused(run.id, request, naming: "the child of step \(call),", by: service)
            request.settlements[call] = .result("by hand")
            let retry = try await service.retries.retry(run.id, request)
            #expect(try await service.end(of: retry.id).view.output == "by hand")
            #expect(payments.all.count == 1)
        }
    }

    @Test("an open retry by position stalls, executes nothing, and can be canceled")
    func stall() async throws {
        let payments = Recorder<String>()
        try await TestMesh.with(Self.agents(notingPaymentsIn: payments)) { service, _ async throws in
            let id = randomID()
            var request = try service.request(for: RunStart(agent: "payer", input: "hi", session: nil))
            request.lineage = Lineage(identity: "identity")
            request.lineage?.forkedFrom = randomID()
            _ = try await service.actors.call(SystemPath.run(id), RunActor.Command.start(request), as: Ignored.self)
            try await eventually { try await service.run(id).view.stalled?.reason.contains("by position") == true }
            await self.checkIsRefused(id, RetryRequest(), naming: "by position", by: service)
            #expect(try await service.cancel(id).status == .canceled)
            #expect(try await service.run(id).view.steps.isEmpty)
            #expect(payments.all.isEmpty)
        }
    }
}
