package import MeshCore
internal import MeshRuns

/// Leads from a session to the actors that go with it and its runs: its `cache_store` entries, and the sessions that only
/// its runs' descendants have filled. It outlasts those runs. A stored format, like `JournalEntry`.
///
/// It uses the keys of `UserTraces`, with a digest that no user has.
package struct SessionTrace: Codable, Hashable, Sendable {
    package let key: String

    package init(of session: ActorPath) { self.key = digest("session", session.description) }

    package init(from decoder: any Decoder) throws { self.key = try String(from: decoder) }

    package func encode(to encoder: any Encoder) throws { try self.key.encode(to: encoder) }
}

extension RunRequest {
    /// For a run that the given one starts, after it has inherited that run's tags.
    package mutating func noteCaller(_ record: RunRecord) {
        guard record.session != nil, let session = record.open?.gates.all.first?.actor else { return }
        var tags = self.tags ?? RunTags()
        let trace = SessionTrace(of: session)
        tags.callers = (tags.callers ?? []).filter { $0 != trace } + [trace]
        self.tags = tags
    }
}
