internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

/// When a session was last used, and about how much it stores. A stored format, like `JournalEntry`.
struct SessionUse: Codable, Sendable {
    var last: UInt64 = 0
    /// A rewind takes nothing off, unless it empties the conversation.
    var messageBytes = 0
    private var looseBytes: Int?
    private var workspaceBytes: Int?

    private enum CodingKeys: String, CodingKey { case last, messageBytes, looseBytes, workspaceBytes }

    var bytes: Int { self.messageBytes + (self.looseBytes ?? 0) + (self.workspaceBytes ?? 0) }

    /// After the turn has carried out the command.
    mutating func note(_ command: GateActor.Command, in turn: ActorTurn) throws(MeshError) {
        self.last = turn.now
        var files: SnapshotHold?
        switch command {
        case .leave(_, let changes, _, let attached, let change, let snapshot, _):
            self.messageBytes += (turn.entries.first?.count ?? 0) + (attached?.size ?? 0) + (change?.body?.size ?? 0)
            guard changes != nil || snapshot != nil else { return }
            files = snapshot
        case .rewind(let position, _, _, let snapshot, _):
            if position == 0 { self.messageBytes = 0 }
            files = snapshot
        case .putFiles(let snapshot, _, _, _, _): files = snapshot
        default: return
        }
        self.workspaceBytes = files?.size ?? self.workspaceBytes
        self.looseBytes = try FileTable.load(turn).files.values.reduce(0) { $0 + $1.size }
    }
}
