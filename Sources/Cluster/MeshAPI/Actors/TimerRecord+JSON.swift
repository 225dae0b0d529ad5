package import MeshMailboxes

extension TimerRecord {
    /// How the timer repeats: `every_ms`, or `cron` and maybe `timezone`.
    package var repetition: [(name: String, value: JSONValue)] {
        if let zoned = ZonedCron(self.schedule) {
            return [("cron", .string(zoned.cron.description)), ("timezone", .string(zoned.zone))]
        }
        switch Schedule(self.schedule) {
        case .every(let interval, _)?: return [("every_ms", .integer(Int(clamping: interval)))]
        case .cron?: return [("cron", .string(self.schedule))]
        case .once?, nil: return []
        }
    }
}
