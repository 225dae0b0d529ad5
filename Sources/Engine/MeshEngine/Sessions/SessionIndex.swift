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
    /// A partition is read for a multiple of its share of the wanted matches, and a few more.
    private static let readAhead = (factor: 3, extra: 4)

    package var filter: SessionFilter
    package var after: String?
    /// About as many entries are wanted from all partitions together. With nil, each one is read for `readMax`.
    private var count: Int?

    /// The first round of a page. A search for a user or a text is likely to pass over most entries.
    package init(filter: SessionFilter, after: String?, wanting count: Int) {
        self.filter = filter
        self.after = after
        self.count = filter.user == nil && filter.text == nil ? min(count, Self.matchesMax) : nil
    }

    /// Continues after a round. If that one had too few matches, the next reads as much as it may.
    package mutating func advance(past page: Page, wanting count: Int) {
        let wanted = min(count, Self.matchesMax)
        self.after = page.horizon
        self.count = page.matches.count >= wanted ? wanted : nil
    }

    func entriesPerPartition(of partitions: Int) -> Int {
        guard let count, 1...Self.matchesMax ~= count else { return Self.readMax }
        return min(Self.readMax, Self.readAhead.extra + Self.readAhead.factor * count / partitions)
    }

    package func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> Page {
        let start = IndexPrefix.session + (self.after.map { $0 + "\0" } ?? "")
        let limit = self.entriesPerPartition(of: mesh.placement.partitions)
        let all = try await mesh.entries(prefix: IndexPrefix.session, from: start, limit: limit, in: partition)
            .map {
                Match(
                    position: String(decoding: $0.key.dropFirst(IndexPrefix.session.count), as: UTF8.self),
                    entry: try JSON.decode(SessionEntry.self, from: $0.value))
            }
        return Page(
            matches: all.filter { self.filter.matches($0.entry) },
            horizon: all.count == limit ? all.last?.position : nil)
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
