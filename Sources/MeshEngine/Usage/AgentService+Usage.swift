internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshDocuments

/// Which usage to sum, and how to group it.
public struct UsageQuery: Sendable {
    public enum Dimension: String, CaseIterable, Sendable { case agent, model, key }
    public enum Interval: String, Codable, Sendable { case hour, day }

    /// In milliseconds since 1970. The period is widened to whole hours.
    public var since: UInt64
    public var until: UInt64
    public var dimensions = Set(Dimension.allCases)
    /// Splits each group by hours or days in UTC.
    public var interval: Interval?
    /// Nil matches every row.
    public var agent: String?
    public var model: String?
    public var key: String?

    public init(since: UInt64, until: UInt64) {
        self.since = since
        self.until = until
    }

    /// Reads a duration before now, a date in UTC, or a time in RFC 3339.
    public static func time(_ text: String, named name: String, now: UInt64) throws -> UInt64 {
        if let age = try? Duration(parsing: text) { return now - min(now, age.wholeMilliseconds) }
        let time = text.utf8.count == 10 ? text + "T00:00:00Z" : text
        // The parser accepts numbers of any length and days such as February 31.
        guard time.utf8.count <= 35,
            time.prefix(19).map({ $0.isASCII && $0.isNumber ? "0" : $0 }) == Array("0000-00-00T00:00:00"),
            let day = try? Date(time.prefix(10) + "T00:00:00Z", strategy: .iso8601).timeIntervalSince1970, day >= 0,
            wallTime(UInt64(day) * 1_000).prefix(10) == time.prefix(10),
            let seconds = try? Date(time, strategy: .iso8601).timeIntervalSince1970, (0..<2.5e11).contains(seconds)
        else {
            throw MeshError(
                .invalidArgument, "'\(name)' is not a time",
                hint: "write it like 7d, 2026-11-21 or 2026-11-21T12:00:00Z")
        }
        return UInt64(seconds * 1_000)
    }

    fileprivate func matches(_ row: UsageRow) -> Bool {
        row.agent == self.agent ?? row.agent && row.model == self.model ?? row.model && row.key == self.key ?? row.key
    }

    fileprivate func group(of row: UsageRow) -> UsageRow {
        var group = UsageRow(
            agent: self.dimensions.contains(.agent) ? row.agent : nil,
            model: self.dimensions.contains(.model) ? row.model : nil,
            key: self.dimensions.contains(.key) ? row.key : nil)
        group.time = row.time
        return group
    }
}

public struct UsageReport: Codable, Sendable {
    /// RFC 3339.
    public var since: String
    public var until: String
    /// The earliest first, and then the most expensive.
    public var rows: [UsageRow]
    public var total: UsageRow
}

extension AgentService {
    private static let usageDaysMax = 366
    private static let usageRowsMax = 100_000

    /// Sums the ledger of the whole mesh.
    public func usage(_ query: UsageQuery) async throws -> UsageReport {
        guard query.since < query.until, query.until - query.since <= UInt64(Self.usageDaysMax) * 86_400_000 else {
            throw MeshError(
                .invalidArgument, "'since' must be before 'until', by at most \(Self.usageDaysMax) days",
                hint: "a date means the start of that day; usage is kept for \(UsageActor.retentionDays) days")
        }
        if query.interval != nil { try await self.namespaces.mesh.awaitSupport(of: .usageIntervals) }
        let first = UsageHour(milliseconds: query.since).number
        let end = UsageHour(milliseconds: query.until - 1).number + 1
        var wanted = (first / 24...(end - 1) / 24).map { (day: $0, page: UsageHour.page(ofDay: $0)) }
        var sums: [UsageRow: UsageRow] = [:]
        func add(_ rows: [UsageRow]) throws {
            for row in rows where query.matches(row) && self.maySee(row) {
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
            let batch = Array(wanted.suffix(16))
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
            let names = [left, right].map { [$0.agent ?? "", $0.model ?? "", $0.key ?? ""] }
            return names[0].lexicographicallyPrecedes(names[1])
        }
        return UsageReport(
            since: wallTime(UInt64(first) * UsageHour.milliseconds),
            until: wallTime(UInt64(end) * UsageHour.milliseconds), rows: rows,
            total: rows.reduce(into: UsageRow()) { $0.add($1) })
    }

    /// A caller sees the usage of the runs that it may see.
    private func maySee(_ row: UsageRow) -> Bool {
        self.maySee(usageOf: row.agent ?? "", owner: row.key)
    }

    private func read(_ pages: [(day: Int, page: String)], hours: Range<Int>, by interval: UsageQuery.Interval?)
        async throws -> [(Int, UsageActor.Page)]
    {
        try await withThrowingTaskGroup(of: (Int, UsageActor.Page).self) { group in
            for (day, page) in pages {
                let read = UsageActor.Command.read(
                    from: hours.lowerBound - 24 * day, to: hours.upperBound - 24 * day,
                    split: interval.map { UsageActor.Split(interval: $0, day: day) })
                group.addTask {
                    (day, try await self.actors.call(SystemPath.usage(page), read, as: UsageActor.Page.self).answer)
                }
            }
            var found: [(Int, UsageActor.Page)] = []
            for try await page in group { found.append(page) }
            return found
        }
    }
}
