internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
package import MeshEngine
package import MeshJournal
package import MeshRunActors
internal import MeshStore

package struct UsageReport: Codable, Sendable {
    /// RFC 3339.
    package var since: String
    package var until: String
    /// The earliest first, and then the most expensive.
    package var rows: [UsageRow]
    package var total: UsageRow
    /// Nil if the caller sees none. They are today's, whatever the period.
    package var budgets: [NamespaceBudget.View]?
    /// The budget of the key that the query names, or else of the caller's key.
    package var keyBudget: KeyBudget?

    private enum CodingKeys: String, CodingKey {
        case since, until, rows, total, budgets
        case keyBudget = "key_budget"
    }
}

/// Sums up tokens and cost.
package struct UsageReports: CallerService {
    package let service: AgentService

    private static let usageDaysMax = 366
    private static let usageRowsMax = 100_000
    private static let pagesAtOnce = 16

    /// Sums the ledger of the whole mesh.
    package func usage(_ query: UsageQuery) async throws -> UsageReport {
        guard query.since < query.until, query.until - query.since <= UInt64(Self.usageDaysMax) * 86_400_000 else {
            throw MeshError(
                .invalidArgument, "'since' must be before 'until', by at most \(Self.usageDaysMax) days",
                hint: "a date means the start of that day; usage is kept for \(UsageActor.retentionDays) days")
        }
        let first = UsageHour(milliseconds: query.since).number
        let end = UsageHour(milliseconds: query.until - 1).number + 1
        var wanted = (first / UsageHour.perDay...(end - 1) / UsageHour.perDay).map {
            (day: $0, page: UsageHour.page(ofDay: $0))
        }
        var sums: [UsageRow: UsageRow] = [:]
        let permissions = self.service.permissions
        let needsNamespace = query.namespace != nil || query.dimensions.contains(.namespace)
        func add(_ rows: [UsageRow]) throws {
            for var row in rows where permissions.maySee(usage: row) {
                if needsNamespace { row.namespace = permissions.namespace(ofUsage: row) }
                guard query.matches(row) else { continue }
                let group = query.group(of: row)
                sums[group, default: group].add(row)
            }
            guard sums.count <= Self.usageRowsMax else {
                throw MeshError(
                    .tooLarge, "the report has more than \(Self.usageRowsMax) rows", hint: "filter it, or group by less"
                )
            }
        }
        try add(await UsageSums(hours: first..<end, interval: query.interval).rows(in: self.engine))
        while !wanted.isEmpty {
            let batch = Array(wanted.suffix(Self.pagesAtOnce))
            wanted.removeLast(batch.count)
            for (day, page) in try await self.read(batch, hours: first..<end, by: query.interval) {
                wanted += page.next.filter(SystemPath.isSegment).map { (day: day, page: $0) }
                try add(page.rows)
            }
        }
        let rows = sums.values.sorted { left, right in
            guard left.time == right.time else { return left.time ?? "" < right.time ?? "" }
            guard left.cost == right.cost else { return left.cost > right.cost }
            let tokens = (left.tokensIn &+ left.tokensOut, right.tokensIn &+ right.tokensOut)
            guard tokens.0 == tokens.1 else { return tokens.0 > tokens.1 }
            let names = [left, right].map { [$0.agent ?? "", $0.model ?? "", $0.key ?? "", $0.namespace ?? ""] }
            return names[0].lexicographicallyPrecedes(names[1])
        }
        let budgets = try await self.service.budgets.ofNamespaces(only: query.namespace)
        return UsageReport(
            since: wallTime(UInt64(first) * UsageHour.milliseconds),
            until: wallTime(UInt64(end) * UsageHour.milliseconds), rows: rows,
            total: rows.reduce(into: UsageRow.zero) { $0.add($1) }, budgets: budgets.isEmpty ? nil : budgets,
            keyBudget: try await self.service.budgets.ofKey(query.key))
    }

    private func read(_ pages: [(day: Int, page: String)], hours: Range<Int>, by interval: UsageQuery.Interval?)
        async throws -> [(Int, UsageActor.Page)]
    {
        try await withThrowingTaskGroup(of: (Int, UsageActor.Page).self) { group in
            for (day, page) in pages {
                let read = UsageActor.Command.read(
                    from: hours.lowerBound - UsageHour.perDay * day, to: hours.upperBound - UsageHour.perDay * day,
                    split: interval.map { UsageActor.Split(interval: $0, day: day) })
                group.addTask {
                    let reply = try await self.actors.call(SystemPath.usage(page), read, as: UsageActor.Page.self)
                    return (day, reply.answer)
                }
            }
            var found: [(Int, UsageActor.Page)] = []
            for try await page in group { found.append(page) }
            return found
        }
    }
}
