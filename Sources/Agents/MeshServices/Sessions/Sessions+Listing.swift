internal import MeshCore
package import MeshEngine
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns

package struct SessionList: Encodable, Sendable {
    var sessions: [SessionEntry] = []
    /// The value of `after` for the next page; nil after the last one. A page may be short and still have a next one.
    @Nullable var next: String?
}

extension Sessions {
    private static let sessionRoundsMax = 32

    /// The sessions that the caller may open, the one with the newest message first.
    package func list(_ filter: SessionFilter, after cursor: String?, limit: Int) async throws -> SessionList {
        guard cursor.map(RunIndex.isPosition) ?? true else {
            throw MeshError(.invalidArgument, "'after' is not a cursor", hint: "pass the 'next' of the previous page")
        }
        _ = try self.service.viewing(filter.owner)
        // One more shows whether there is a next page.
        let wanted = limit + 1
        var query = SessionIndex(filter: filter, after: cursor, wanting: wanted)
        var list = SessionList()
        if !self.caller.seesOthers { query.filter.owner = self.caller.id }
        for _ in 0..<Self.sessionRoundsMax {
            let page = try await self.engine.gather(query)
            for match in page.matches where self.mayOpen(match.entry) {
                guard list.sessions.count < limit else { return list }
                list.sessions.append(match.entry)
                list.next = match.position
            }
            query.advance(past: page, wanting: wanted)
            list.next = page.horizon
            if page.horizon == nil { break }
        }
        return list
    }

    private func mayOpen(_ entry: SessionEntry) -> Bool {
        self.service.permissions.mayUse(entry.agent) && (try? self.service.viewing(entry.owner ?? "")) != nil
    }
}
