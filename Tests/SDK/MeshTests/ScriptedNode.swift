import MeshAPI
import MeshRuns
import Synchronization
import Testing

@testable import Mesh

/// The node's side of one execution. It continues a journal, and ends steps and answers requests in a random order.
final class ScriptedNode: FrameSink {
    enum Entry: Sendable {
        /// With the length of the list that the function had written when it asked for the step.
        case began(String, seen: Int)
        case ended(String, NodeFrame.Answer)
        case note([ExactJSON])
    }

    let seen = Shared<[String]>([])
    let stalls = Shared<[String]>([])
    let journal: Shared<[Entry]>
    private let frames = Inbox<(frame: WorkerFrame, seen: Int)>()

    init(_ journal: [Entry] = []) { self.journal = Shared(journal) }

    func waitForRoom() {}

    func send(encoded bytes: [UInt8]) {
        #expect(throws: Never.self) { self.frames.add((try JSON.decode(from: bytes), self.seen.value.count)) }
    }

    /// - Parameter change: may falsify what the worker is told.
    func execute(_ program: Program, seed: UInt64, change: (inout NodeFrame.Run) -> Void = { _ in }) async throws {
        var (order, notes) = (RecordedOrder(), [NodeFrame]())
        for entry in self.journal.value {
            switch entry {
            case .began(let key, _): if self.end(of: key) == nil { order.open.append(key) }
            case .note(let events): notes.append(.note(events))
            case .ended(let key, let answer):
                order.ended.append(key)
                if case .canceled = answer { order.optional.append(key) }
            }
        }
        order.notes = notes.count
        var start = NodeFrame.Run("program", run: "run", input: 0, context: [:])
        start.order = order
        change(&start)
        let agent = FunctionAgent("program") { (_: Int, run) in
            try await program.run(run, self.seen)
            return 0
        }
        let setup = WorkerSetup(
            hello: [:], agents: [agent.name: agent], actors: [:], client: try WithNode.client, drainTimeout: .zero,
            logger: quiet)
        let run = WorkerRun(1, start, writer: self, setup: setup)
        async let _: Void = run.serve()
        for note in notes { run.receive(JSON.encode(note), type: "") }
        try await self.serve(run, seed: seed)
    }

    private func end(of key: String) -> NodeFrame.Answer? {
        for case .ended(key, let answer) in self.journal.value { return answer }
        return nil
    }

    private func record(_ entry: Entry) { self.journal.change { $0.append(entry) } }

    private func serve(_ run: WorkerRun, seed: UInt64) async throws {
        var random = SeededRandom(state: seed)
        var pending: [String: (answers: [NodeFrame.Answer], isNew: Bool)] = [:]
        while true {
            for (frame, seen) in pending.isEmpty || self.frames.count > 0 ? try await self.frames.take() : [] {
                switch frame {
                case .finish: return
                case .stall(let key, _): return self.stalls.change { $0.append(key) }
                case .note(let events): self.record(.note(events))
                case .request(let key, .history): pending[key] = ([.result(.init([]))], false)
                case .request(let key, _), .step(let key, _):
                    pending[key] =
                        self.end(of: key).map { ([$0], false) } ?? (Self.answers(to: frame, value: seen), true)
                    if self.end(of: key) == nil { self.record(.began(key, seen: seen)) }
                case .end(let key, let end) where self.end(of: key) == nil:
                    pending[key] = (
                        [.result(end.error.map { .init(error: $0.error) } ?? .init(end.value ?? .null))], true
                    )
                case .cancel(let key):
                    pending[key] = nil
                    if self.end(of: key) == nil { self.record(.ended(key, .canceled)) }
                default: break
                }
            }
            guard let key = pending.keys.sorted().randomElement(using: &random),
                let answer = pending[key]?.answers.removeFirst()
            else { continue }
            if case .result = answer, pending[key]?.isNew == true { self.record(.ended(key, answer)) }
            if pending[key]?.answers.isEmpty == true { pending[key] = nil }
            run.receive(JSON.encode(NodeFrame.answer(key: key, answer)), type: "")
            // Outcomes arrive both while the function runs, and while it rests.
            if Int.random(in: 0..<3, using: &random) == 0 { try await Task.sleep(for: .microseconds(100)) }
        }
    }

    private static func answers(to frame: WorkerFrame, value: Int) -> [NodeFrame.Answer] {
        switch frame {
        case .step: return [.execute(.init(idempotencyKey: "", traceparent: nil))]
        case .request(_, .call(let call)) where call.stream == true:
            // The child crashes after one chunk, and then streams other data.
            let chunks: [NodeFrame.Answer] = [0, 7, 8, 9].map { .chunk(step: WorkerFrame.body, .integer($0)) }
            return [chunks[0], .reset(step: WorkerFrame.body)] + chunks[1...] + [.result(.init([7, 8, 9]))]
        default: return [.result(.init(.integer(value)))]
        }
    }
}
