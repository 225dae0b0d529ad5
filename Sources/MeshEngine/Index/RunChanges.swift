internal import MeshAPI
internal import MeshCore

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
    /// Of all pages, without the runs that are sequels of others.
    package var total = 0
}

/// Finds the runs that changed last. The index is ordered by their start, so each page reads a whole list of it.
struct RunChanges: PartitionQuery {
    static let serviceName = "run-changes"
    private static let readMax = 1_024

    var filter: RunFilter
    var since: UInt64
    var before: RunChange?
    var count: Int

    func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> RunChangeList {
        let (prefix, terms) = ("i/\(RunIndex(filter: self.filter, count: 0).list)/", self.filter.terms)
        var (list, start) = (RunChangeList(), prefix)
        while true {
            let entries = try await mesh.entries(prefix: prefix, from: start, limit: Self.readMax, in: partition)
            for stored in entries {
                let entry = try RunIndex.entry(in: stored.value)
                guard self.filter.matches(entry, terms: terms) else { continue }
                self.add(RunChange(at: entry.changed ?? 0, run: entry.run), isSequel: entry.isSequel == true, to: &list)
            }
            list = self.merge([list])
            guard entries.count == Self.readMax, let last = entries.last else { return list }
            start = String(decoding: last.key, as: UTF8.self) + "\0"
        }
    }

    func add(_ change: RunChange, isSequel: Bool, to list: inout RunChangeList) {
        guard change.at >= self.since else { return }
        if !isSequel { list.total += 1 }
        if self.before.map({ change < $0 }) ?? true { list.changes.append(change) }
    }

    func merge(_ lists: [RunChangeList]) -> RunChangeList {
        RunChangeList(
            changes: Array(lists.flatMap(\.changes).sorted(by: >).prefix(self.count)),
            total: lists.reduce(0) { $0 + $1.total })
    }
}

extension AgentService {
    /// On the later runs of an A2A task, with the task's id.
    package static let taskLabel = "a2a-task"

    /// Up to `limit` of the runs whose status changed at `since` or later.
    package func changes(of filter: RunFilter, since: UInt64, before: RunChange?, limit: Int) async throws
        -> RunChangeList
    {
        let query = RunChanges(filter: self.narrowed(filter), since: since, before: before, count: limit)
        var (list, cursor) = (try await self.engine.gather(query), try await self.oldIndexCursor())
        while let slot = cursor.flatMap({ Int($0) }) {
            let page = try await self.oldRuns(query.filter, before: slot, limit: Self.candidatesMax)
            for view in page.runs {
                guard let run = try await self.find(view.id, detail: .none) else { continue }
                query.add(RunChange(at: run.changed, run: run.id), isSequel: run.record.isSequel, to: &list)
            }
            cursor = page.next
        }
        return query.merge([list])
    }

    /// The run with which this one's continuations began.
    package func first(ofChainOf run: RunHistory) async throws -> RunView {
        guard run.record.lineage?.continuedFrom != nil else { return run.view }
        var (first, next) = (run.view, run.record.lineage?.origin)
        for _ in 0..<Lineage.hopsMax {
            guard let id = next, let view = try await self.find(id, detail: .none)?.view else { break }
            (first, next) = (view, view.retriedAs)
        }
        return first
    }
}

extension RunRecord {
    var isSequel: Bool {
        self.lineage?.continuedFrom != nil || self.parent == nil && self.tags?.labels?[AgentService.taskLabel] != nil
    }
}

extension RunHistory {
    /// When its status last changed. A run of the old index has only the times of its start, its steps and its end.
    package var changed: UInt64 {
        self.record.changed ?? self.end?.at ?? self.steps.values.map { $0.end?.at ?? $0.start.at }.max()
            ?? self.record.created
    }
}
