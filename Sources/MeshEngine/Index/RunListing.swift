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

    /// An open entry may have any status, since the old index lags behind its runs.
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

    /// Whether the text has the form of a `next`.
    public static func isCursor(_ text: String) -> Bool { Int(text) ?? -1 >= 0 || RunIndex.isPosition(text) }
}

extension AgentService {
    /// One listing reads no more runs than this, and asks the nodes no more often than this.
    static let candidatesMax = 1_024
    private static let roundsMax = 64

    /// Newest first.
    public func runs(_ filter: RunFilter, after cursor: String?, limit: Int) async throws -> RunList {
        var filter = filter
        if !self.caller.seesOthers { filter.owner = filter.owner ?? self.caller.id }
        if let slot = cursor.flatMap({ Int($0) }), slot >= 0 {
            return try await self.oldRuns(filter, before: slot, limit: limit)
        }
        guard cursor.map(RunList.isCursor) ?? true else {
            throw MeshError(.invalidArgument, "'after' is not a cursor", hint: "pass the 'next' of the previous page")
        }
        var (runs, budget, position) = ([RunView](), Self.candidatesMax, cursor)
        for _ in 0..<Self.roundsMax {
            let page = try await self.engine.gather(RunIndex(filter: filter, after: position, count: limit))
            var matches = page.matches[...]
            while !matches.isEmpty {
                let batch = matches.prefix(min(32, limit - runs.count))
                matches.removeFirst(batch.count)
                budget -= batch.count
                runs += try await self.views(of: batch.map(\.run)).filter { $0.status == filter.status ?? $0.status }
                guard runs.count >= limit || budget <= 0 else { continue }
                let isLast = matches.isEmpty && page.horizon == nil
                return RunList(runs: runs, next: isLast ? try await self.oldIndexCursor() : batch.last?.position)
            }
            guard page.horizon != nil else {
                let old = try await self.oldRuns(filter, before: nil, limit: limit - runs.count)
                return RunList(runs: runs + old.runs, next: old.next)
            }
            position = page.horizon
        }
        return RunList(runs: runs, next: position)
    }

    /// In order, without the runs that were deleted meanwhile.
    func views(of ids: [String]) async throws -> [RunView] {
        try await withThrowingTaskGroup(of: RunView?.self) { group in
            for id in ids { group.addTask { try await self.find(id, detail: .none)?.view } }
            var views: [String: RunView] = [:]
            for try await case let view? in group { views[view.id] = view }
            return ids.compactMap { views[$0] }
        }
    }
}
