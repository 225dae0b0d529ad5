package import MeshAPI
package import MeshCore
internal import MeshJournal
package import MeshRunActors

/// Which sessions to list. A field that is nil matches every session.
package struct SessionFilter: Codable, Sendable {
    var agent: String?
    package var owner: String?
    var user: String?
    /// Occurs in the session's name or title, in any case.
    var text: String?

    package init(agent: String?, owner: String?, user: String?, text: String?) {
        self.agent = agent
        self.owner = owner
        self.user = user
        self.text = text?.lowercased()
    }

    fileprivate func matches(_ entry: SessionEntry) -> Bool {
        entry.agent == self.agent ?? entry.agent && entry.owner == self.owner ?? entry.owner
            && entry.user == self.user ?? entry.user
            && self.text.map { "\(entry.session)\n\(entry.title ?? "")".lowercased().mentions($0) } ?? true
    }
}

/// Finds sessions in the keys `se/POSITION` of their partitions. Positions sort by the last message, newest first.
package struct SessionIndex: PartitionQuery {
    package struct Match: Codable, Sendable {
        package var position: String
        package var entry: SessionEntry
    }

    package typealias Page = IndexPage<Match>

    package static let serviceName = "session-index"
    /// The most entries that one round reads from one partition.
    private static let readMax = 64
    /// An answer must fit into one message between nodes.
    private static let matchesMax = 256

    package var filter: SessionFilter
    package var after: String?

    package init(filter: SessionFilter, after: String? = nil) { (self.filter, self.after) = (filter, after) }

    package func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> Page {
        let start = IndexPrefix.session + (self.after.map { $0 + "\0" } ?? "")
        let all = try await mesh.entries(prefix: IndexPrefix.session, from: start, limit: Self.readMax, in: partition)
            .map {
                Match(
                    position: String(decoding: $0.key.dropFirst(IndexPrefix.session.count), as: UTF8.self),
                    entry: try JSON.decode(SessionEntry.self, from: $0.value))
            }
        return Page(
            matches: all.filter { self.filter.matches($0.entry) },
            horizon: all.count == Self.readMax ? all.last?.position : nil)
    }

    /// Calls `body` with each session whose last message came no later than `time`, and with the time of that.
    static func forEach(
        usedUntil time: UInt64, in partition: Partition, of mesh: any PartitionedMesh,
        _ body: (SessionEntry, UInt64) -> Void
    ) async throws {
        let start = IndexPrefix.session + hexadecimal(~time)
        try await mesh.forEachEntry(prefix: IndexPrefix.session, from: start, in: partition, pageSize: 1_024) {
            key, value in
            guard let position = UInt64(key.dropFirst(IndexPrefix.session.count).prefix(16), radix: 16) else { return }
            body(try JSON.decode(SessionEntry.self, from: value), ~position)
        }
    }

    package func merge(_ pages: [Page]) -> Page { .merging(pages, by: \.position, limit: Self.matchesMax) }
}
