package import MeshAPI
package import MeshCore
package import MeshJournal
package import MeshRunActors
internal import MeshRuns

/// Sums the ledgers of all partitions by agent, model and key.
package struct UsageSums: PartitionQuery {
    package static let serviceName = "run-usage"

    /// Since 1970.
    var hours: Range<Int>
    var interval: UsageQuery.Interval?
    /// Only the groups whose digest begins with this, if all of them are too many for one answer.
    var slice = ""

    package init(hours: Range<Int>, interval: UsageQuery.Interval? = nil, slice: String = "") {
        self.hours = hours
        self.interval = interval
        self.slice = slice
    }

    package func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> [UsageRow] {
        let days = self.hours.lowerBound / UsageHour.perDay...(self.hours.upperBound - 1) / UsageHour.perDay
        let numbers = Dictionary(uniqueKeysWithValues: days.map { (UsageHour.page(ofDay: $0)[...], $0) })
        var sums: [UsageRow: UsageRow] = [:]
        try await mesh.forEachEntry(
            prefix: IndexPrefix.usage, from: IndexPrefix.usage + UsageHour.page(ofDay: days.lowerBound),
            before: IndexPrefix.usage + UsageHour.page(ofDay: days.upperBound + 1), in: partition, pageSize: 256
        ) { key, value in
            let group = try JSON.decode(UsageActor.Group.self, from: value)
            guard let day = numbers[key.dropFirst(IndexPrefix.usage.count).prefix(10)], self.isInSlice(group.names)
            else { return }
            let rows = group.sums(
                from: self.hours.lowerBound - UsageHour.perDay * day,
                to: self.hours.upperBound - UsageHour.perDay * day,
                split: self.interval.map { UsageActor.Split(interval: $0, day: day) })
            for row in rows { sums[row.group, default: row.group].add(row) }
        }
        return Array(sums.values)
    }

    package func merge(_ results: [[UsageRow]]) -> [UsageRow] {
        Array(results.joined().reduce(into: [UsageRow: UsageRow]()) { $0[$1.group, default: $1.group].add($1) }.values)
    }

    private func isInSlice(_ row: UsageRow) -> Bool {
        self.slice.isEmpty || digest(row.agent ?? "", row.model ?? "", row.key ?? "").hasPrefix(self.slice)
    }

    package func rows(in engine: Engine) async throws -> [UsageRow] {
        do { return try await engine.gather(self) } catch let error as MeshError
            where error.code == .tooLarge && self.slice.count < 2
        {
            var rows: [UsageRow] = []
            for digit in "0123456789abcdef" {
                rows += try await UsageSums(
                    hours: self.hours, interval: self.interval, slice: self.slice + String(digit)
                ).rows(in: engine)
            }
            return rows
        }
    }
}
