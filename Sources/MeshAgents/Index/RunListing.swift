internal import MeshAPI
internal import MeshCore

/// Which runs to list. A field that is nil matches every run.
public struct RunFilter: Codable, Sendable {
    public var agent: String?
    public var session: String?
    public var status: RunStatus?
    public var owner: String?

    public init(agent: String? = nil, session: String? = nil, status: RunStatus? = nil) {
        self.agent = agent
        self.session = session
        self.status = status
    }

    /// The index lags behind the runs, so an open entry may have any status.
    func mayMatch(_ entry: IndexEntry) -> Bool {
        entry.agent == self.agent ?? entry.agent && entry.session == self.session ?? entry.session
            && (self.owner == nil || entry.owner == self.owner)
            && (entry.end == nil || entry.end == self.status ?? entry.end)
    }
}

public struct RunList: Codable, Sendable {
    public var runs: [RunView]
    /// The value of `after` for the next page; nil after the last one. A page may be short and still have a next one.
    @Nullable public var next: String?
}

extension AgentService {
    /// One listing reads no more runs than this.
    private static let candidatesMax = 1_024

    /// Newest first.
    public func runs(_ filter: RunFilter, after cursor: String?, limit: Int) async throws -> RunList {
        let before = cursor.flatMap { Int($0) }
        guard cursor == nil || before ?? -1 >= 0 else {
            throw MeshError(.invalidArgument, "'after' is not a cursor", hint: "pass the 'next' of the previous page")
        }
        var filter = filter
        if !self.caller.seesOthers { filter.owner = filter.owner ?? self.caller.id }
        let root = IndexActor.Command.read(through: before.map { ($0 - 1) / IndexActor.slotsPerPage })
        let pages = try await self.actors.call(IndexActor.path, root, as: [Int].self).answer
        var (runs, budget) = ([RunView](), Self.candidatesMax)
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
                runs += try await self.views(of: batch.map(\.run)).filter { $0.status == filter.status ?? $0.status }
                guard runs.count >= limit || budget <= 0 else { continue }
                let isLast = matches.isEmpty && page == pages.last && pages.count < IndexActor.pagesPerRead
                return RunList(runs: runs, next: isLast ? nil : batch.last.map { String($0.slot) })
            }
        }
        let next = pages.count < IndexActor.pagesPerRead ? nil : pages.last.map { String($0 * IndexActor.slotsPerPage) }
        return RunList(runs: runs, next: next)
    }

    /// In order, without the runs that were deleted meanwhile.
    private func views(of ids: [String]) async throws -> [RunView] {
        try await withThrowingTaskGroup(of: RunView?.self) { group in
            for id in ids { group.addTask { try await self.find(id, detail: .none)?.view } }
            var views: [String: RunView] = [:]
            for try await case let view? in group { views[view.id] = view }
            return ids.compactMap { views[$0] }
        }
    }
}
