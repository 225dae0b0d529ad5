internal import MeshCore

/// The schedule of a cron timer with a time zone, which is stored as `@in Europe/Berlin 3600 0 9 * * *`.
///
/// A node of 0.7.0 would never fire it again, so it waits for the version gate.
public struct ZonedCron: Hashable, Sendable {
    static let opening = "@in "

    public let cron: Cron
    public let zone: String
    /// In seconds, when the timer was set. A leader that lacks the zone's data goes on with it.
    public let offset: Int64

    public init(_ cron: Cron, zone: String, offset: Int64) {
        self.cron = cron
        self.zone = zone
        self.offset = offset
    }

    /// Nil for any other kind of schedule.
    public init?(_ text: String) {
        guard text.hasPrefix(Self.opening) else { return nil }
        let parts = text.split(separator: " ", maxSplits: 3)
        guard parts.count == 4, let offset = Int64(parts[2]), let cron = try? Cron(parsing: String(parts[3])) else {
            return nil
        }
        self.init(cron, zone: String(parts[1]), offset: offset)
    }

    public var text: String { "\(Self.opening)\(self.zone) \(self.offset) \(self.cron.description)" }

    /// - Parameter offsets: the zone's, if this node has them.
    public func next(after wall: UInt64, in offsets: ZoneOffsets?) -> UInt64? {
        Schedule.cron(self.cron, offsets ?? ZoneOffsets(first: self.offset, changes: []) ?? .utc).next(after: wall)
    }
}

extension ZoneOffsets {
    /// In seconds, at a time in milliseconds.
    public func offset(at wall: UInt64) -> Int64 { self.changes.last { $0.at <= wall / 1000 }?.offset ?? self.first }
}
