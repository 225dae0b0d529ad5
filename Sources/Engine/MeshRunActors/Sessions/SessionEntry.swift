internal import MeshAPI
internal import MeshCore
internal import MeshJournal
package import MeshRuns
internal import MeshStore

/// A session in the list of sessions. A stored format, like `JournalEntry`.
package struct SessionEntry: Codable, Sendable {
    package var agent: String
    package var session: String
    @Nullable package var owner: String?
    @Nullable package var user: String?
    @Nullable package var title: String?
    /// When its last message came, in RFC 3339.
    var updated: String
    /// How many runs have added to the conversation.
    var exchanges: Int
    /// Its runs that execute or wait.
    package var open: Int
    var usage: Usage
    /// About as many as its messages and files take. Nil if its record has no `SessionUse`.
    package var bytes: Int?

    private enum CodingKeys: String, CodingKey {
        case agent, session, owner, user, title, updated, exchanges, open, usage, bytes
    }
}

/// What a session remembers of its key in that list. A stored format, like `JournalEntry`.
struct SessionMark: Codable, Sendable {
    var time: UInt64
    var owner: String?

    private enum CodingKeys: String, CodingKey { case time, owner }

    func key(of path: ActorPath) -> String {
        "\(IndexPrefix.session)\(hexadecimal(~self.time))-\(digest(path.description).prefix(16))"
    }
}

extension GateActor.Record {
    /// Moves a session to the front of the list. A message that does not name the session's owner moves nothing.
    mutating func markUsed(by owner: String?, in turn: inout ActorTurn) {
        guard let session = SessionPath(turn.path),
            (try? SessionPath.path(ofSession: session.name, agent: session.agent, owner: owner)) == turn.path
        else { return }
        if self.mark?.time != turn.now { self.unlist(in: &turn) }
        self.mark = SessionMark(time: turn.now, owner: owner)
    }

    func list(in turn: inout ActorTurn) {
        guard let mark = self.mark, let session = SessionPath(turn.path) else { return }
        let entry = SessionEntry(
            agent: session.agent, session: session.name, owner: mark.owner, user: self.user?.name,
            title: self.title ?? self.opening, updated: wallTime(mark.time), exchanges: self.exchangeCount,
            open: self.running.count + self.waitingCount, usage: self.usage ?? Usage(), bytes: self.use?.bytes)
        turn.write(JSON.encode(entry), toPartition: mark.key(of: turn.path))
    }

    func unlist(in turn: inout ActorTurn) {
        if let mark = self.mark { turn.write(nil, toPartition: mark.key(of: turn.path)) }
    }
}
