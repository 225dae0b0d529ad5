internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
package import MeshJournal
internal import MeshRuns

/// Which usage to sum, and how to group it.
public struct UsageQuery: Sendable {
    public enum Dimension: String, CaseIterable, Sendable { case agent, model, key, namespace }
    public enum Interval: String, Codable, Sendable { case hour, day }

    /// In milliseconds since 1970. The period is widened to whole hours.
    public var since: UInt64
    public var until: UInt64
    public var dimensions: Set<Dimension> = [.agent, .model, .key]
    /// Splits each group by hours or days in UTC.
    public var interval: Interval?
    /// Nil matches every row.
    public var agent: String?
    public var model: String?
    public var key: String?
    public var namespace: String?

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

    package func matches(_ row: UsageRow) -> Bool {
        row.agent == self.agent ?? row.agent && row.model == self.model ?? row.model && row.key == self.key ?? row.key
            && row.namespace == self.namespace ?? row.namespace
    }

    package func group(of row: UsageRow) -> UsageRow {
        var group = UsageRow(
            // Programs count on every row having an agent.
            agent: self.dimensions.contains(.agent) ? row.agent ?? "" : nil,
            model: self.dimensions.contains(.model) ? row.model : nil,
            key: self.dimensions.contains(.key) ? row.key : nil)
        group.namespace = self.dimensions.contains(.namespace) ? row.namespace : nil
        group.time = row.time
        return group
    }
}
