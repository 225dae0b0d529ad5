package import MeshAPI
package import MeshCore
package import MeshJournal
package import MeshStore

/// Holds the audit log. No command removes an entry.
package struct AuditActor: CommandActor {
    package init() {}
    package enum Command: Codable, Sendable {
        /// Announces a change. Unless it is settled in time, its entries are appended as uncertain.
        case announce(id: String, [AuditEntry])
        /// Appends the entries, of which a change that was refused has none.
        case settle(id: String, [AuditEntry])
        case overdue(id: String)
        /// Answers the `SegmentedLog`, and the entries from an index.
        case read(from: Int?)
    }

    package static let path = SystemPath.audit("log")
    /// Within the number of messages that a turn may send to segments.
    package static let entriesMax = 100
    /// A repeated command is recognized for this many settlements.
    private static let settledMax = 512
    private static let announcementLife: UInt64 = 120_000

    package func isRead(_ command: Command) -> Bool { if case .read = command { true } else { false } }

    /// A delete is announced before it takes place.
    package func demand(of command: Command) -> MessageDemand { .nothing }

    package func handle(_ command: Command, in turn: inout ActorTurn) throws(MeshError) {
        let settled: [String] = try turn.load("settled") ?? []
        turn.reply(true)
        switch command {
        case .read(let index):
            turn.reply(try turn.load("log") ?? SegmentedLog(), entries: SegmentedLog.page(from: index, in: turn.state))
        case .announce(let id, let entries):
            guard !settled.contains(id) else { return }
            turn.store(entries, as: "open/" + id)
            turn.setTimer(id, after: Self.announcementLife, Command.overdue(id: id))
        case .settle(let id, let entries):
            guard !settled.contains(id) else { return }
            turn.store(Array((settled + [id]).suffix(Self.settledMax)), as: "settled")
            if turn.state["open/" + id] != nil { turn.cancelTimer(id) }
            try self.append(entries, of: id, in: &turn)
        case .overdue(let id):
            let entries: [AuditEntry] = try turn.load("open/" + id) ?? []
            try self.append(entries.map(\.uncertain), of: id, in: &turn)
        }
    }

    private func append(_ entries: [AuditEntry], of id: String, in turn: inout ActorTurn) throws(MeshError) {
        var log = try turn.load("log") ?? SegmentedLog()
        for entry in entries { log.append(JSON.encode(entry), in: &turn) }
        turn.store(log, as: "log")
        turn.state["open/" + id] = nil
    }
}
