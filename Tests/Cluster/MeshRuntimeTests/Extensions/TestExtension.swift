import MeshAPI
import MeshCapabilities
import MeshCore
import MeshMailboxes
import MeshPlacement
import MeshRuntime
import Synchronization
import Testing

/// An inline kind `note`, a hosted kind `job` and a service `probe`, which record what happens to them.
final class TestExtension: Sendable {
    struct Record {
        var notices: [String] = []
        /// The envelopes of hosted turns that began.
        var turns: [Envelope] = []
        var definitions: [ActorDefinition] = []
        var waitingRequests = 0
        var mayFinish = true
    }

    let record = Mutex(Record())
    private let activationsMax: Int

    init(activationsMax: Int = 1_000) { self.activationsMax = activationsMax }

    var turnCount: Int { self.record.withLock { $0.turns.count } }
    var waitingRequests: Int { self.record.withLock { $0.waitingRequests } }

    var parts: MeshExtension {
        MeshExtension(
            handlers: [
                HandlerKind(name: "note", execution: .inline(Note())),
                HandlerKind(
                    name: "job",
                    execution: .hosted(self, activationsMax: self.activationsMax, placement: { _ in ActorPlacement() })),
            ], services: [self])
    }

    /// Its messages are `read`, `grow KEY`, `notify NODE` and `forward`. It replies with its number of keys.
    private struct Note: InlineActor {
        func onlyReads(_ body: [UInt8]) -> Bool { text(body) == "read" }

        func turn(
            _ envelope: Envelope, path: ActorPath, at wall: UInt64, state: inout ActorState
        ) throws(MeshError) -> TurnAnswer {
            let words = text(envelope.message.body).split(separator: " ").map(String.init)
            var answer = TurnAnswer([])
            switch words[0] {
            case "grow": state[words[1]] = [UInt8](repeating: 0, count: 1_000_000)
            case "keep": state["kept"] = [1]
            case "notify":
                let node = NodeID(high: 0, low: UInt64(words[1]) ?? 0)
                answer.notices = [Notice(to: node, service: "probe", body: Array(path.description.utf8))]
            case "forward": answer.sendings = [.init(to: MeshRuntimeTests.path("/meshnode/job/a/forwarded"), [])]
            default: break
            }
            answer.reply = Array("\(state.count)".utf8)
            return answer
        }
    }
}

extension TestExtension: ActorHandlers, ActorHandler {
    func withHandler(
        for path: ActorPath, definition: ActorDefinition, _ turns: (any ActorHandler) async -> Void
    ) async throws(HandlerStartError) {
        self.record.withLock { $0.definitions.append(definition) }
        await turns(self)
    }

    func untilGone() async { await Gate().pass() }

    func handle(_ envelope: Envelope, path: ActorPath, state: inout ActorState) async throws(TurnFailure) -> TurnAnswer
    {
        self.record.withLock { $0.turns.append(envelope) }
        while !self.record.withLock({ $0.mayFinish }) {
            guard (try? await Task.sleep(for: .milliseconds(50))) != nil else { throw .crashed("cancelled") }
        }
        return TurnAnswer(envelope.message.body)
    }
}

extension TestExtension: MeshService {
    var name: String { "probe" }

    /// An empty request waits until it is cancelled. Any other is reversed.
    func answer(_ request: [UInt8]) async -> [UInt8] {
        guard request.isEmpty else { return request.reversed() }
        self.record.withLock { $0.waitingRequests += 1 }
        await Gate().pass()
        self.record.withLock { $0.waitingRequests -= 1 }
        return []
    }

    func receive(notice: [UInt8]) { self.record.withLock { $0.notices.append(text(notice)) } }
}

/// Nodes that each have a `TestExtension`, once all partitions are replicated.
func withExtendedNodes(
    _ count: UInt64, activationsMax: Int = 1_000, configuration: RuntimeConfiguration = .patient,
    _ body: ([TestNode], [TestExtension], TestMesh) async throws -> Void
) async throws {
    try await withDirectory { directory in
        let mesh = TestMesh()
        let extensions = (1...count).map { _ in TestExtension(activationsMax: activationsMax) }
        var nodes: [TestNode] = []
        for (number, added) in zip(1...count, extensions) {
            nodes.append(
                try await TestNode(
                    number, in: mesh, directory: directory, begins: number == 1, configuration: configuration,
                    installing: added.parts))
        }
        if count == 3 { try await haveThreeVoters(nodes) }
        for node in nodes {
            try await eventually("extensions are on") {
                await code { try await node.runtime.awaitMesh() } == nil
            }
        }
        try await body(nodes, extensions, mesh)
        for node in nodes where mesh.members.contains(node.id) { await node.stop(grace: .milliseconds(500)) }
    }
}

extension TestNode {
    @discardableResult
    func ask(_ actor: String, _ body: String, trace: String = "") async throws -> String {
        var message = OutgoingMessage(path: path(actor), body: Array(body.utf8))
        message.trace = trace
        return text(try await self.runtime.call(message).body)
    }
}

func agentDefinition(_ name: String, spec: [UInt8] = [1, 2]) throws -> ActorDefinition {
    ActorDefinition(
        name: "agent/\(name)", path: try PathPattern("/meshnode/agent/\(name)"),
        handler: .named(kind: "Agent", spec: spec), source: "kind: Agent")
}
