internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import Synchronization

/// Keeps the mesh's one `Ledger`. Its reply is the ledger as JSON, or empty if the reader has that version.
struct LedgerActor: InlineActor {
    enum Command: Codable {
        case read(known: Int)
        /// Applied only to the version that it was made for, so two planners cannot both act on one situation.
        case plan(changes: [Ledger.Change], version: Int, planner: String)
        case report(changes: [Ledger.Change])
    }

    static let kind = "deployments"

    func onlyReads(_ body: [UInt8]) -> Bool {
        if case .read? = try? JSON.decode(Command.self, from: body) { true } else { false }
    }

    /// The ledger does not grow, and stopping a replica frees memory.
    func demand(of body: [UInt8]) -> MessageDemand { .nothing }

    func turn(
        _ envelope: Envelope, path: ActorPath, at wall: UInt64, state: inout ActorState
    ) throws(MeshError) -> TurnAnswer {
        guard let command = try? JSON.decode(Command.self, from: envelope.message.body) else {
            throw MeshError(
                .invalidArgument, "\(path) is a system actor and does not understand this message", accepted: .yes)
        }
        let stored = state["ledger"] ?? JSON.encode(Ledger())
        if case .read(let known) = command {
            return TurnAnswer(state["version"] == Array("\(known)".utf8) ? [] : stored)
        }
        guard let before = try? JSON.decode(Ledger.self, from: stored) else {
            throw MeshError(.internalError, "the state of \(path) cannot be read", accepted: .yes)
        }
        var ledger = before
        switch command {
        case .plan(let changes, before.version, let planner):
            for change in changes { ledger.apply(change, at: wall) }
            state["planner"] = Array(planner.utf8)
        case .report(let changes): for change in changes { ledger.apply(change, at: wall) }
        case .plan, .read: break
        }
        guard ledger.version != before.version else { return TurnAnswer(stored) }
        var answer = TurnAnswer(JSON.encode(ledger))
        state["ledger"] = answer.reply
        state["version"] = Array("\(ledger.version)".utf8)
        let affected = Set(before.replicas).symmetricDifference(ledger.replicas).map(\.node)
        answer.notices = Set(affected + [String(decoding: state["planner"] ?? [], as: UTF8.self)]).sorted()
            .compactMap { NodeID($0) }.map { Notice(to: $0, service: ServingService.serviceName, body: []) }
        return answer
    }
}

/// This node's copy of the ledger, which every command brings up to date.
final class LedgerClient: Sendable {
    private let mesh: any MeshClient
    private let onChange: @Sendable () -> Void
    private let copy = Mutex(Ledger())

    init(mesh: any MeshClient, onChange: @escaping @Sendable () -> Void) {
        self.mesh = mesh
        self.onChange = onChange
    }

    var current: Ledger { self.copy.withLock { $0 } }

    func refresh() async throws { try await self.send(.read(known: self.current.version)) }

    func send(_ command: LedgerActor.Command) async throws {
        let path = try ActorPath("/meshnode/\(LedgerActor.kind)/ledger")
        let known = self.current.version
        let reply = try await self.mesh.call(
            OutgoingMessage(path: path, body: JSON.encode(command), timeout: .seconds(3)))
        guard !reply.body.isEmpty else { return }
        let ledger = try JSON.decode(Ledger.self, from: reply.body)
        let hasChanged = self.copy.withLock { copy in
            // Replies may overtake each other. One from before the call means that a recovery has lost changes.
            guard ledger.version > copy.version || ledger.version < known else { return false }
            copy = ledger
            return true
        }
        if hasChanged { self.onChange() }
    }
}
