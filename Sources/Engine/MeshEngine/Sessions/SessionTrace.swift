internal import MeshAPI
package import MeshCore
internal import MeshRuns
package import MeshStore

/// Leads from a session to the actors that go with it and its runs: its `cache_store` entries, and the sessions that only
/// its runs' descendants have filled. It outlasts those runs. A stored format, like `JournalEntry`.
///
/// It uses the keys of `UserTraces`, with a digest that no user has.
package struct SessionTrace: Codable, Hashable, Sendable {
    private let key: String

    package init(of session: ActorPath) { self.key = digest("session", session.description) }

    package init(from decoder: any Decoder) throws { self.key = try String(from: decoder) }

    package func encode(to encoder: any Encoder) throws { try self.key.encode(to: encoder) }

    package func add(in turn: inout ActorTurn) { turn.trace(user: self.key) }

    package func remove(in turn: inout ActorTurn) { turn.removeTrace(user: self.key) }

    package func actors(in engine: Engine) async throws -> [ActorPath] {
        try await UserTraces(user: self.key).all(in: engine)
    }
}

extension GateActor.Record {
    /// Call it before the session gets something from a run with these `RunTags.callers`, or from a put.
    mutating func noteFilling(for callers: [SessionTrace], in turn: inout ActorTurn) {
        guard self.callers != nil || !callers.isEmpty else { return }
        if self.callers == nil, self.conversation.count == 0, !FileTable.exists(in: turn) {
            for caller in callers { caller.add(in: &turn) }
            self.callers = callers
            return
        }
        let known = self.callers ?? []
        for caller in known where !callers.contains(caller) { caller.remove(in: &turn) }
        let common = known.filter(callers.contains)
        self.callers = common.isEmpty ? nil : common
    }
}

extension RunRequest {
    /// For a run that the given one starts, after it has inherited that run's tags.
    mutating func noteCaller(_ record: RunRecord) {
        guard record.session != nil, let session = record.open?.gates.all.first?.actor else { return }
        var tags = self.tags ?? RunTags()
        let trace = SessionTrace(of: session)
        tags.callers = (tags.callers ?? []).filter { $0 != trace } + [trace]
        self.tags = tags
    }
}
