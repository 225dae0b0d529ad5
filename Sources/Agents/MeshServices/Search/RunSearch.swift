internal import MeshAPI
internal import MeshCore
package import MeshEngine
package import MeshJournal
package import MeshRuns

package struct RunList: Codable, Sendable {
    package var runs: [RunView]
    /// The value of `after` for the next page; nil after the last one. A page may be short and still have a next one.
    @Nullable package var next: String?
    /// The shortest retention among the agents of the list. Only the last page of a brief list has it.
    package var retentionSeconds: Int?

    private enum CodingKeys: String, CodingKey {
        case runs, next
        case retentionSeconds = "retention_s"
    }

    /// Whether the text has the form of a `next`.
    package static func isCursor(_ text: String) -> Bool { Int(text) ?? -1 >= 0 || RunIndex.isPosition(text) }
}

/// Lists and finds runs.
package struct RunSearch: CallerService {
    package let service: AgentService

    private static let roundsMax = 64
    private static let journalsAtOnce = 16
    /// Each round reads four times as many entries as the one before, within these limits.
    private static let doublingsMax = 12
    private static let entriesPerRoundMax = 4_096
    private static let viewsAtOnce = 64

    /// Lets the index leave out most runs that the caller may not see.
    func narrowed(_ filter: RunFilter) async throws -> RunFilter {
        var filter = filter
        if !self.caller.seesOthers { filter.owner = filter.owner ?? self.caller.id }
        if let own = self.caller.namespace, filter.namespace ?? own != own {
            throw AccessError(.forbidden, "a caller in the namespace \(own) may not name another")
        }
        filter.namespace = filter.namespace ?? self.caller.namespace
        guard let parent = filter.parent, parent != RunFilter.noParent else { return filter }
        let id = try await self.runID(for: parent)
        (filter.parent, filter.hasChildList) = (id, try await self.service.record(of: id)?.hasChildList)
        return filter
    }

    /// Newest first. A list that `isBrief` has no steps, and only the starts of long inputs and outputs.
    package func runs(_ filter: RunFilter, after cursor: String?, limit: Int, isBrief: Bool = false) async throws
        -> RunList
    {
        let filter = try await self.narrowed(filter)
        if let slot = cursor.flatMap({ Int($0) }), slot >= 0 {
            return try await self.slotRuns(filter, before: slot, limit: limit)
        }
        guard cursor.map(RunList.isCursor) ?? true else {
            throw MeshError(.invalidArgument, "'after' is not a cursor", hint: "pass the 'next' of the previous page")
        }
        var runs = [RunView]()
        var budget = RunIndex.candidatesMax
        var position = cursor
        for round in 0..<Self.roundsMax {
            // Few entries of the list may match the rest of the filter.
            let widened = min(limit << min(2 * round, Self.doublingsMax), Self.entriesPerRoundMax)
            let count = filter.words == nil ? widened : RunIndex.candidatesMax
            let page = try await self.engine.gather(
                RunIndex(filter: filter, after: position, count: count))
            var matches = page.matches[...]
            while !matches.isEmpty {
                let batch = matches.prefix(min(Self.viewsAtOnce, limit - runs.count))
                matches.removeFirst(batch.count)
                budget -= batch.count
                runs += try await self.views(of: batch.map(\.run), matching: filter, isBrief: isBrief)
                guard runs.count >= limit || budget <= 0 else { continue }
                let isLast = matches.isEmpty && page.horizon == nil
                return RunList(runs: runs, next: isLast ? try await self.slotIndexCursor() : batch.last?.position)
            }
            guard page.horizon != nil else {
                let old = try await self.slotRuns(filter, before: nil, limit: limit - runs.count)
                return RunList(runs: runs + old.runs, next: old.next)
            }
            position = page.horizon
        }
        return RunList(runs: runs, next: position)
    }

    /// All that match, newest first, and those that have not begun before the others.
    func ids(matching filter: RunFilter) async throws -> [String] {
        let filter = try await self.narrowed(filter)
        var matches = [RunIndex.Match]()
        var position = String?.none
        repeat {
            let page = try await self.engine.gather(
                RunIndex(filter: filter, after: position, count: RunIndex.candidatesMax))
            matches += page.matches
            position = page.horizon
        } while position != nil
        var ids = (matches.filter { $0.isPending == true } + matches.filter { $0.isPending != true }).map(\.run)
        // The index knows neither the words nor what the caller may see, and an entry may lack its run's parent.
        if filter.words != nil || filter.parent != nil || self.caller.agents != nil || !self.caller.isMeshAdmin {
            let candidates = exchange(&ids, with: [])
            for first in stride(from: 0, to: candidates.count, by: Self.viewsAtOnce) {
                let batch = Array(candidates[first...].prefix(Self.viewsAtOnce))
                ids += try await self.views(of: batch, matching: filter, isBrief: true).map(\.id)
            }
        }
        var cursor = try await self.slotIndexCursor()
        while let before = cursor.flatMap({ Int($0) }) {
            let page = try await self.slotRuns(filter, before: before, limit: RunIndex.candidatesMax)
            ids += page.runs.map(\.id)
            cursor = page.next
        }
        return ids
    }

    /// In order, without the runs that were deleted meanwhile or do not match.
    func views(of ids: [String], matching filter: RunFilter, isBrief: Bool = false) async throws -> [RunView] {
        var known: [String: RunHistory] = [:]
        if isBrief, filter.words == nil {
            for row in try await self.engine.gather(RunRows(of: ids, in: self.engine.mesh.placement)) {
                known[row.id] = self.service.reader.history(of: row)
            }
        }
        var views = known.compactMapValues { filter.matches($0) ? $0.view : nil }
        try await forEach(ids.filter { known[$0] == nil }, atOnce: Self.journalsAtOnce) { id in
            try await self.view(fromJournalOf: id, matching: filter)
        } then: { view in
            if let view { views[view.id] = isBrief ? view.brief : view }
        }
        return ids.compactMap { views[$0] }
    }

    private func view(fromJournalOf id: String, matching filter: RunFilter) async throws -> RunView? {
        guard
            let run = try await self.service.reader.outline(of: id, detail: filter.words == nil ? .none : .shown)?.run,
            filter.matches(run)
        else { return nil }
        return filter.words == nil ? run.view : try await self.service.reader.outline(of: id, detail: .none)?.run.view
    }

    /// How many runs below this one have not ended.
    package func openDescendants(of text: String) async throws -> Int {
        let id = try await self.runID(for: text)
        guard try await self.service.record(of: id) != nil else { throw MeshError.noRun(text) }
        return try await self.engine.gather(OpenRuns(below: id)).reduce(0) { $0 + $1.open }
    }

    /// The id of the one run that begins with these 8 to 31 digits. Any other text is returned as it is.
    package func runID(for text: String) async throws -> String {
        guard 8..<32 ~= text.utf8.count, text.allSatisfy({ $0.isASCII && $0.isHexDigit }) else { return text }
        var ids: [String] = []
        for id in try await self.engine.gather(RunIDs(start: text)) + self.slotIDs(withPrefix: text) {
            if try await self.service.record(of: id) != nil { ids.append(id) }
        }
        guard ids.count < 2 else {
            throw MeshError(
                .invalidArgument, "several runs begin with '\(text)'",
                hint: "give more digits: \(ids.prefix(4).joined(separator: ", "))")
        }
        return ids.first ?? text
    }
}
