package import MeshAPI
package import MeshCore
package import MeshJournal

/// A run, and when its status last changed.
package struct RunChange: Codable, Comparable, Sendable {
    package var at: UInt64
    package var run: String

    package init(at: UInt64, run: String) { (self.at, self.run) = (at, run) }

    package static func < (left: Self, right: Self) -> Bool { (left.at, left.run) < (right.at, right.run) }
}

package struct RunChangeList: Codable, Sendable {
    /// Latest first.
    package var changes: [RunChange] = []
    /// The number of runs on all pages, without those that are sequels of others.
    package var total = 0
}

/// Finds the runs that changed last. The index is ordered by their start, so each page reads a whole list of it.
package struct RunChanges: PartitionQuery {
    package static let serviceName = "run-changes"
    private static let readMax = 1_024

    package var filter: RunFilter
    var since: UInt64
    var before: RunChange?
    var count: Int

    package init(filter: RunFilter, since: UInt64, before: RunChange? = nil, count: Int) {
        self.filter = filter
        self.since = since
        self.before = before
        self.count = count
    }

    package func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> RunChangeList {
        let terms = self.filter.terms
        var list = RunChangeList()
        for prefix in RunIndex(filter: self.filter, count: 0).prefixes {
            try await mesh.forEachEntry(prefix: prefix, in: partition, pageSize: Self.readMax) { _, value in
                let entry = try RunLists.entry(in: value)
                guard self.filter.matches(entry, terms: terms) else { return }
                self.add(RunChange(at: entry.changed ?? 0, run: entry.run), isSequel: entry.isSequel == true, to: &list)
                if list.changes.count > self.count + Self.readMax { list = self.merge([list]) }
            }
        }
        return self.merge([list])
    }

    package func add(_ change: RunChange, isSequel: Bool, to list: inout RunChangeList) {
        guard change.at >= self.since else { return }
        if !isSequel { list.total += 1 }
        if self.before.map({ change < $0 }) ?? true { list.changes.append(change) }
    }

    package func merge(_ lists: [RunChangeList]) -> RunChangeList {
        RunChangeList(
            changes: Array(lists.flatMap(\.changes).sorted(by: >).prefix(self.count)),
            total: lists.reduce(0) { $0 + $1.total })
    }
}
