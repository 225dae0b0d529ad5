internal import MeshCore

/// When something that is to happen by itself happens: a delayed message, a reminder, a periodic one.
///
/// Wall-clock times in milliseconds since 1970. Which occurrence comes next is computed by whoever proposes it, and the
/// result is recorded: offsets of time zones may differ from one machine to the next, recorded occurrences do not.
public enum Schedule: Hashable, Sendable {
    case once(at: UInt64)
    /// At `anchor` and every so many milliseconds after it.
    case every(milliseconds: UInt64, anchor: UInt64)
    case cron(Cron, ZoneOffsets)

    public static let intervals: ClosedRange<UInt64> = 1_000...(366 * 86_400_000)

    /// The first occurrence later than `time`.
    public func next(after time: UInt64) -> UInt64? {
        switch self {
        case .once(let at): return at > time ? at : nil
        case .every(let interval, let anchor):
            precondition(Self.intervals.contains(interval), "an interval of \(interval) ms")
            guard time >= anchor else { return anchor }
            let (next, overflow) = (anchor + (time - anchor) / interval * interval).addingReportingOverflow(interval)
            return overflow ? nil : next
        case .cron(let cron, let zone): return cron.next(after: time, in: zone)
        }
    }

    /// What comes after an occurrence that was told at `now`: those that passed meanwhile are not made up for, so a
    /// schedule that was down for a day goes on with one occurrence and not with a day's worth. It is never lost either:
    /// one that is due is told, however late.
    public func next(afterOccurrence occurrence: UInt64, toldAt now: UInt64) -> UInt64? {
        self.next(after: max(occurrence, now))
    }
}

/// As a timer keeps it: a cron expression, or `@every 15000 from 1795255200123`. What comes once needs none.
extension Schedule {
    private static let every = "@every "

    public var text: String {
        switch self {
        case .once: ""
        case .every(let interval, let anchor): "\(Self.every)\(interval) from \(anchor)"
        case .cron(let cron, _): cron.description
        }
    }

    /// Whether two texts repeat in the same way, whenever they began.
    static func haveSamePeriod(_ left: String, _ right: String) -> Bool {
        if let left = ZonedCron(left), let right = ZonedCron(right) {
            return left.cron == right.cron && left.zone == right.zone
        }
        guard left.hasPrefix(Self.every) else { return !left.isEmpty && left == right }
        return left.split(separator: " ").prefix(2) == right.split(separator: " ").prefix(2)
    }

    /// In UTC. Nil if the text means nothing.
    public init?(_ text: String) {
        if text.hasPrefix(Self.every) {
            let parts = text.dropFirst(Self.every.count).split(separator: " ", omittingEmptySubsequences: false)
            guard parts.count == 3, parts[1] == "from", let interval = UInt64(parts[0]), let anchor = UInt64(parts[2]),
                Self.intervals.contains(interval)
            else { return nil }
            self = .every(milliseconds: interval, anchor: anchor)
        } else {
            guard let cron = try? Cron(parsing: text) else { return nil }
            self = .cron(cron, .utc)
        }
    }
}

/// Schedules as they are written; any other text never fires again.
public struct WrittenSchedules: TimerSchedules {
    public init() {}

    public func next(of schedule: String, after wall: UInt64) -> UInt64? { Schedule(schedule)?.next(after: wall) }
}
