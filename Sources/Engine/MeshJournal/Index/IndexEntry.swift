package import MeshRuns
package import MeshWorkers

/// A run in an index. A stored format, like `JournalEntry`.
package struct IndexEntry: Codable, Equatable, Sendable {
    package var run: String
    package var agent: String
    var session: String?
    /// Nil while the run is open.
    package var end: RunStatus?
    var owner: String?
    /// The rest is missing from the slot index. The status is that of an open run.
    package var status: RunStatus?
    package var version: String?
    /// Only of an open run.
    package var release: ReleaseID?
    package var isStalled: Bool?
    /// See `terms(labels:user:namespace:)`. A child also has its parent's id here.
    var terms: [String]?
    package var changed: UInt64?
    /// It continues a run, or is a later turn of a protocol's task.
    package var isSequel: Bool?
    /// The parent, as in `RunFilter`. Nil if the entry does not say whether the run has one.
    package var parent: String?
    /// Only of an open run; see `RunParent`.
    package var above: [String]?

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

extension RunRecord {
    package var shelf: RunLists.Shelf { self.parent != nil && self.summary != nil ? .children : .main }

    package func indexEntry(of run: String) -> IndexEntry {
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
    package func isIndexed(like later: RunRecord) -> Bool {
        self.status == later.status && self.attempts == later.attempts && self.code == later.code
            && (self.open == nil) == (later.open == nil) && self.open?.questions == later.open?.questions
            && (self.open?.stall == nil) == (later.open?.stall == nil) && self.tags == later.tags
            && self.isSequel == later.isSequel
    }

    /// Its entry in the slot index; see `IndexActor`.
    package func slotEntry(of run: String) -> IndexEntry {
        IndexEntry(
            run: run, agent: self.agent, session: self.session, end: self.status.isFinal ? self.status : nil,
            owner: self.owner)
    }
}

extension RunRecord {
    package var isSequel: Bool {
        self.lineage?.continuedFrom != nil || self.parent == nil && self.tags?.labels?[ReservedNames.taskLabel] != nil
    }
}
