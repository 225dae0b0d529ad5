package import MeshAPI
package import MeshCore
package import MeshJournal
internal import MeshRuns
internal import MeshWorkers

/// Finds runs in the `RunLists` of their partitions.
package struct RunIndex: PartitionQuery {
    package struct Match: Codable, Sendable {
        package var position: String
        package var run: String
        package var isPending: Bool?
    }

    package typealias Page = IndexPage<Match>

    /// One listing reads no more runs than this.
    package static let candidatesMax = 1_024
    package static let serviceName = "run-index"
    /// A later time in a filter counts as this one, so that it fits into a position.
    private static let timeMax: UInt64 = 1 << 43
    /// A partition is read for a multiple of its share of the wanted matches, and a few more.
    private static let readAhead = (factor: 3, extra: 4)

    var filter: RunFilter
    var after: String?
    /// About as many matches are wanted.
    var count: Int

    package init(filter: RunFilter, after: String? = nil, count: Int) {
        self.filter = filter
        self.after = after
        self.count = count
    }

    package static func isPosition(_ text: String) -> Bool {
        text.utf8.count <= 256 && UInt64(text.prefix(16), radix: 16) != nil && text.dropFirst(16).first == "-"
    }

    /// The list that is likely to be the shortest.
    var list: String {
        let status = self.filter.status
        if let session = self.filter.session { return RunLists.list(session: session) }
        if self.filter.isStalled == true { return "stalled" }
        if self.filter.hasChildList == true, let parent = self.filter.parent { return RunLists.list(term: parent) }
        // Passing over a sketch costs far less than reading a run. Open runs have none.
        if self.filter.words != nil, self.filter.isOpen != true, status?.isFinal != false { return "all" }
        if let term = self.filter.terms.first { return RunLists.list(term: term) }
        if let status, status != .completed { return RunLists.list(end: status == .running ? nil : status) }
        if self.filter.isOpen == true { return RunLists.list(end: nil) }
        if let version = self.filter.version { return RunLists.list(version: version) }
        return self.filter.owner.map(RunLists.list(owner:)) ?? self.filter.agent.map(RunLists.list(agent:))
            ?? (status == nil ? "all" : RunLists.list(end: status))
    }

    /// Those of the keys that may match.
    var prefixes: [String] {
        (self.filter.parent == RunFilter.noParent ? [.main] : RunLists.Shelf.allCases).map { $0.prefix(of: self.list) }
    }

    package func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> Page {
        var pages: [Page] = []
        for prefix in self.prefixes { pages.append(try await self.read(prefix, in: partition, of: mesh)) }
        return self.merge(pages)
    }

    private func read(_ prefix: String, in partition: Partition, of mesh: any PartitionedMesh) async throws -> Page {
        let limit = Self.readAhead.extra + Self.readAhead.factor * self.count / mesh.placement.partitions
        // Positions begin with the inverse of the time.
        let newest =
            self.filter.until.map { hexadecimal(~(min($0, Self.timeMax) << RunLists.sequenceBits)) + "." } ?? ""
        let oldest = self.filter.since.map { hexadecimal(~(min($0, Self.timeMax) << RunLists.sequenceBits)) + "." }
        let start = max(newest, self.after.map { $0 + "\0" } ?? "")
        let entries = try await mesh.entries(prefix: prefix, from: prefix + start, limit: limit, in: partition)
        var page = Page()
        let terms = self.filter.terms
        let words = WordSketch.hashes(of: self.filter.words ?? [])
        for stored in entries {
            let position = String(decoding: stored.key.dropFirst(prefix.utf8.count), as: UTF8.self)
            if let oldest, position > oldest { return Page(matches: page.matches) }
            if entries.count == limit { page.horizon = position }
            guard words.isEmpty || WordSketch(stored: stored.value.drop { $0 != 0x0A }.dropFirst()).mayContain(words)
            else { continue }
            let entry = try RunLists.entry(in: stored.value)
            guard self.filter.matches(entry, terms: terms) else { continue }
            page.matches.append(
                Match(position: position, run: entry.run, isPending: entry.status == .pending ? true : nil))
        }
        return page
    }

    package func merge(_ pages: [Page]) -> Page { .merging(pages, by: \.position, limit: Self.candidatesMax) }
}
