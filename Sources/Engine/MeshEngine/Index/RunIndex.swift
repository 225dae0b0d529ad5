package import MeshAPI
package import MeshCore
internal import MeshRuns
internal import MeshWorkers
internal import Synchronization

/// A run in an index. A stored format, like `JournalEntry`.
package struct IndexEntry: Codable, Equatable, Sendable {
    var run: String
    var agent: String
    var session: String?
    /// Nil while the run is open.
    var end: RunStatus?
    var owner: String?
    /// The rest is missing from the slot index. The status is that of an open run.
    var status: RunStatus?
    var version: String?
    /// Only of an open run.
    var release: ReleaseID?
    var isStalled: Bool?
    /// See `terms(labels:user:namespace:)`. A child also has its parent's id here.
    var terms: [String]?
    var changed: UInt64?
    /// It continues a run, or is a later turn of a protocol's task.
    var isSequel: Bool?
    /// The parent, as in `RunFilter`. Nil if the entry does not say whether the run has one.
    var parent: String?
    /// Only of an open run; see `RunParent`.
    var above: [String]?

    private enum CodingKeys: String, CodingKey {
        case run, agent, session, end, owner, status, version, isStalled, terms, changed, isSequel, parent, above,
            release
    }

    /// A digest for each label, one for the user, and one for the namespace, whose list is the longest.
    static func terms(labels: [String: String]?, user: String?, namespace: String?) -> [String] {
        let digests = (labels ?? [:]).map { digest($0, $1) } + [user.map { digest($0) }].compactMap(\.self)
        return (digests.sorted() + (namespace.map { [digest("", $0)] } ?? [])).map { String($0.prefix(16)) }
    }

    static func term(ofActor path: String) -> String { String(digest("", "", path).prefix(16)) }
}

/// Finds runs in the keys of their partitions.
///
/// A run has one key in each list that it belongs to: `SHELF/LIST/POSITION`. Positions sort newest first. The value is
/// its `IndexEntry`. In the list of all runs, a line feed and a `WordSketch` may follow.
package struct RunIndex: PartitionQuery {
    package struct Match: Codable, Sendable {
        package var position: String
        package var run: String
        package var isPending: Bool?
    }

    /// Children have lists of their own, so that no number of them stands between the top-level runs.
    enum Shelf: String, CaseIterable {
        /// It also has the children that have no `RunSummary`.
        case main = "i"
        case children = "ic"

        func prefix(of list: String) -> String { "\(self.rawValue)/\(list)/" }
    }

    package typealias Page = IndexPage<Match>

    /// One listing reads no more runs than this.
    package static let candidatesMax = 1_024
    package static let serviceName = "run-index"
    static let openList = Self.list(end: nil)
    /// Orders the runs that one node starts within a millisecond.
    private static let sequence = Atomic<UInt64>(0)
    /// A position has the time in its high bits, and the sequence number in these low ones.
    private static let sequenceBits: UInt64 = 20
    private static let sequenceMask: UInt64 = 0xF_FFFF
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

    /// A new run's position, without its id.
    static func order(at created: UInt64) -> String {
        let number = Self.sequence.wrappingAdd(1, ordering: .relaxed).newValue
        return hexadecimal(~(created << Self.sequenceBits | number & Self.sequenceMask))
    }

    package static func isPosition(_ text: String) -> Bool {
        text.utf8.count <= 256 && UInt64(text.prefix(16), radix: 16) != nil && text.dropFirst(16).first == "-"
    }

    static func keys(of entry: IndexEntry, order: String, on shelf: Shelf) -> [String] {
        let lists: [String?] =
            [
                "all", Self.list(agent: entry.agent), Self.list(end: entry.end), entry.session.map(Self.list(session:)),
                entry.owner.map(Self.list(owner:)), entry.version.map(Self.list(version:)),
                entry.status == .running ? nil : entry.status.map(Self.list(end:)),
                entry.isStalled.map { _ in "stalled" },
            ] + (entry.terms ?? []).map(Self.list(term:))
        let position = "\(order)-\(entry.run)"
        return lists.compactMap { list in list.map { shelf.prefix(of: $0) + position } }
    }

    static func value(_ entry: [UInt8], at key: String, sketch: WordSketch?) -> [UInt8] {
        guard let sketch, Shelf.allCases.contains(where: { key.hasPrefix($0.prefix(of: "all")) }) else { return entry }
        return entry + [0x0A] + sketch.bytes
    }

    /// The entry in such a value.
    static func entry(in value: [UInt8]) throws -> IndexEntry {
        try JSON.decode(IndexEntry.self, from: Array(value.prefix { $0 != 0x0A }))
    }

    private static func list(agent: String) -> String { "a:" + agent }
    private static func list(end: RunStatus?) -> String { "e:" + (end?.rawValue ?? "open") }
    private static func list(session: String) -> String { "s:" + digest(session).prefix(16) }
    private static func list(owner: String) -> String { "o:" + digest(owner).prefix(16) }
    private static func list(version: String) -> String { "v:" + digest(version).prefix(16) }
    private static func list(term: String) -> String { "t:" + term }

    /// The list that is likely to be the shortest.
    var list: String {
        let status = self.filter.status
        if let session = self.filter.session { return Self.list(session: session) }
        if self.filter.isStalled == true { return "stalled" }
        if self.filter.hasChildList == true, let parent = self.filter.parent { return Self.list(term: parent) }
        // Passing over a sketch costs far less than reading a run. Open runs have none.
        if self.filter.words != nil, self.filter.isOpen != true, status?.isFinal != false { return "all" }
        if let term = self.filter.terms.first { return Self.list(term: term) }
        if let status, status != .completed { return Self.list(end: status == .running ? nil : status) }
        if self.filter.isOpen == true { return Self.list(end: nil) }
        if let version = self.filter.version { return Self.list(version: version) }
        return self.filter.owner.map(Self.list(owner:)) ?? self.filter.agent.map(Self.list(agent:))
            ?? (status == nil ? "all" : Self.list(end: status))
    }

    /// Those of the keys that may match.
    var prefixes: [String] {
        (self.filter.parent == RunFilter.noParent ? [.main] : Shelf.allCases).map { $0.prefix(of: self.list) }
    }

    package func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> Page {
        var pages: [Page] = []
        for prefix in self.prefixes { pages.append(try await self.read(prefix, in: partition, of: mesh)) }
        return self.merge(pages)
    }

    private func read(_ prefix: String, in partition: Partition, of mesh: any PartitionedMesh) async throws -> Page {
        let limit = Self.readAhead.extra + Self.readAhead.factor * self.count / mesh.placement.partitions
        // Positions begin with the inverse of the time.
        let newest = self.filter.until.map { hexadecimal(~(min($0, Self.timeMax) << Self.sequenceBits)) + "." } ?? ""
        let oldest = self.filter.since.map { hexadecimal(~(min($0, Self.timeMax) << Self.sequenceBits)) + "." }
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
            let entry = try Self.entry(in: stored.value)
            guard self.filter.matches(entry, terms: terms) else { continue }
            page.matches.append(
                Match(position: position, run: entry.run, isPending: entry.status == .pending ? true : nil))
        }
        return page
    }

    package func merge(_ pages: [Page]) -> Page { .merging(pages, by: \.position, limit: Self.candidatesMax) }
}

extension RunRecord {
    var shelf: RunIndex.Shelf { self.parent != nil && self.summary != nil ? .children : .main }

    func indexEntry(of run: String) -> IndexEntry {
        var entry = self.slotEntry(of: run)
        entry.status = self.open.map { self.attempts == 0 ? .pending : $0.questions == nil ? .running : .inputRequired }
        entry.version = self.code?.name
        if self.open != nil { entry.release = self.release?.whole }
        entry.isStalled = self.open?.stall.map { _ in true }
        entry.terms = self.tags.map { IndexEntry.terms(labels: $0.labels, user: $0.user, namespace: $0.namespace) }
        if let actor = self.actor { entry.terms = (entry.terms ?? []) + [IndexEntry.term(ofActor: actor)] }
        entry.parent = self.parent?.run ?? RunFilter.noParent
        if self.open != nil { entry.above = self.parent?.above }
        if self.hasChildList == true, let parent = self.parent { entry.terms = (entry.terms ?? []) + [parent.run] }
        entry.changed = self.changed
        entry.isSequel = self.isSequel ? true : nil
        return entry
    }

    /// Whether a later record of this run has the same `indexEntry`, without the cost of its digests.
    func isIndexed(like later: RunRecord) -> Bool {
        self.status == later.status && self.attempts == later.attempts && self.code == later.code
            && (self.open == nil) == (later.open == nil) && self.open?.questions == later.open?.questions
            && (self.open?.stall == nil) == (later.open?.stall == nil) && self.tags == later.tags
            && self.isSequel == later.isSequel
    }

    /// Its entry in the slot index; see `IndexActor`.
    func slotEntry(of run: String) -> IndexEntry {
        IndexEntry(
            run: run, agent: self.agent, session: self.session, end: self.status.isFinal ? self.status : nil,
            owner: self.owner)
    }
}
