package import MeshEngine
package import MeshJournal

extension RunSearch {
    /// Up to `limit` of the runs whose status changed at `since` or later.
    package func changes(of filter: RunFilter, since: UInt64, before: RunChange?, limit: Int) async throws
        -> RunChangeList
    {
        let query = RunChanges(filter: try await self.narrowed(filter), since: since, before: before, count: limit)
        var list = try await self.engine.gather(query)
        var cursor = try await self.slotIndexCursor()
        while let slot = cursor.flatMap({ Int($0) }) {
            let page = try await self.slotRuns(query.filter, before: slot, limit: RunIndex.candidatesMax)
            for view in page.runs {
                guard let run = try await self.service.find(view.id, detail: .none) else { continue }
                query.add(RunChange(at: run.changed, run: run.id), isSequel: run.record.isSequel, to: &list)
            }
            cursor = page.next
        }
        return query.merge([list])
    }

    /// The run with which this one's continuations began.
    package func first(ofChainOf run: RunHistory) async throws -> RunView {
        guard run.record.lineage?.continuedFrom != nil else { return run.view }
        var first = run.view
        var next = run.record.lineage?.origin
        for _ in 0..<Lineage.hopsMax {
            guard let id = next, let view = try await self.service.find(id, detail: .none)?.view else { break }
            first = view
            next = view.retriedAs
        }
        return first
    }
}
