internal import MeshEngine
internal import MeshJournal
internal import MeshRunActors
internal import MeshStore

// Lists the runs of `IndexActor`. They come after all others, and their cursor is a slot.
extension RunSearch {
    /// The cursor before all slots; nil if no page has runs.
    func slotIndexCursor() async throws -> String? {
        let pages = try await self.actors.call(IndexActor.path, IndexActor.Command.read(through: nil), as: [Int].self)
        return pages.answer.first.map { String(($0 + 1) * IndexActor.slotsPerPage) }
    }

    func slotIDs(withPrefix prefix: String) async throws -> [String] {
        var ids: [String] = []
        let root = IndexActor.Command.read(through: nil)
        for page in try await self.actors.call(IndexActor.path, root, as: [Int].self).answer {
            let path = SystemPath.indexPage(String(page))
            let read = IndexPageActor.Command.read(before: nil, filter: RunFilter())
            ids += try await self.actors.call(path, read, as: [IndexPageActor.Match].self).answer.map(\.run)
                .filter { $0.hasPrefix(prefix) }
        }
        return ids
    }

    func slotRuns(_ filter: RunFilter, before: Int?, limit: Int) async throws -> RunList {
        let root = IndexActor.Command.read(through: before.map { ($0 - 1) / IndexActor.slotsPerPage })
        let pages = try await self.actors.call(IndexActor.path, root, as: [Int].self).answer
        var runs = [RunView]()
        var budget = RunIndex.candidatesMax
        for page in pages {
            let read = IndexPageActor.Command.read(before: before, filter: filter)
            var matches = try await self.actors.call(
                SystemPath.indexPage(String(page)), read, as: [IndexPageActor.Match].self
            )
            .answer[...]
            while !matches.isEmpty {
                let batch = matches.prefix(min(32, limit - runs.count))
                matches.removeFirst(batch.count)
                budget -= batch.count
                runs += try await self.views(of: batch.map(\.run), matching: filter)
                guard runs.count >= limit || budget <= 0 else { continue }
                let isLast = matches.isEmpty && page == pages.last && pages.count < IndexActor.pagesPerRead
                return RunList(runs: runs, next: isLast ? nil : batch.last.map { String($0.slot) })
            }
        }
        let next = pages.count < IndexActor.pagesPerRead ? nil : pages.last.map { String($0 * IndexActor.slotsPerPage) }
        return RunList(runs: runs, next: next)
    }
}
