import MeshAPI
import MeshRuns
import Testing

@testable import Mesh

@Suite("A worker's stall", WithNode(), .timeLimit(.minutes(2))) struct StallTests {
    private final class Sink: FrameSink {
        let keys = Shared<[String: [String]]>([:])

        func waitForRoom() {}

        func send(encoded bytes: [UInt8]) {
            switch try? JSON.decode(WorkerFrame.self, from: bytes) {
            case .step(let key, _)?: self.keys.change { $0["step", default: []].append(key) }
            case .stall(let key, _)?: self.keys.change { $0["stall", default: []].append(key) }
            case .end(let key, _)?: self.keys.change { $0["end", default: []].append(key) }
            default: break
            }
        }
    }

    @Test("a step in progress beside it still sends its result")
    func stepInProgress() async throws {
        let sink = Sink()
        let agent = FunctionAgent("beside") { (_: Int, run) in
            try await run.all([true, false]) { isSlow, branch -> String in
                guard isSlow else { return try await branch.step("price") { _ in "seven" } }
                return try await branch.step("slow") { _ in
                    try await eventually("the run has stalled") { sink.keys.value["stall"] != nil }
                    return "done"
                }
            }
        }
        let setup = WorkerSetup(
            hello: [:], agents: [agent.name: agent], actors: [:], client: try WithNode.client,
            drainTimeout: .zero, logger: quiet)
        var start = NodeFrame.Run(agent.name, run: "run", input: 0, context: [:])
        start.order = RecordedOrder()
        let run = WorkerRun(1, start, writer: sink, setup: setup)
        async let _: Void = run.serve()
        try await eventually("both steps are asked for") { sink.keys.value["step"]?.count == 2 }
        let slow = try #require(sink.keys.value["step"]?.first { $0.contains("slow") })
        let price = try #require(sink.keys.value["step"]?.first { $0.contains("price") })
        let execute = NodeFrame.Answer.execute(.init(idempotencyKey: "", traceparent: nil))
        run.receive(JSON.encode(NodeFrame.answer(key: slow, execute)), type: "")
        run.receive(JSON.encode(NodeFrame.answer(key: price, .result(.init(.integer(7))))), type: "")
        try await eventually("the slow step has ended") { sink.keys.value["end"] == [slow] }
        #expect(sink.keys.value["stall"] == [price])
    }
}
