internal import MeshAPI
internal import MeshMailboxes

// A repeating schedule follows when the mesh's time jumps back. That jump may be the mistake, and be corrected later.
extension ScheduleRecord {
    /// Brings the next due time back from the future, unless the schedule would skip only one due time. That one has
    /// just been handled, and a small correction of the clocks must not repeat it.
    mutating func followClock(zones: TimeZones) {
        guard let text = self.plan, let plan = try? SchedulePlan(text),
            let fresh = self.freshStart(of: plan, zones: zones), fresh.second < self.next
        else { return }
        self.abandoned = max(self.abandoned ?? 0, self.next)
        self.restart(plan, fresh, at: fresh.first)
        if self.progress?.waiting.isEmpty == false { self.advance() }
    }

    /// Returns true if the timer has fired only because the time is back where it was before the jump. Nothing is due then.
    mutating func returnToAbandonedTime(of plan: SchedulePlan, zones: TimeZones) -> Bool {
        guard let abandoned = self.abandoned else { return false }
        if abandoned <= self.wall { self.abandoned = nil }
        guard self.wall < abandoned, self.wall > self.next + 60_000,
            let fresh = self.freshStart(of: plan, zones: zones), abandoned <= fresh.second
        else { return false }
        self.abandoned = nil
        // A repeating timer cannot be given its first due time.
        self.restart(plan, fresh, at: self.progress == nil ? fresh.first : abandoned)
        return true
    }

    private typealias FreshStart = (schedule: Schedule, offsets: ZoneOffsets?, first: UInt64, second: UInt64)

    /// The rhythm and its first two due times if the schedule were set now. Nil for a one-time schedule.
    private func freshStart(of plan: SchedulePlan, zones: TimeZones) -> FreshStart? {
        let file = plan.timezone.flatMap { try? zones.zone(named: $0) } ?? self.zone.flatMap { ZoneFile($0) }
        let offsets = file?.offsets(from: self.wall)
        let schedule: Schedule
        switch Schedule(self.rhythm) {
        case .every(let interval, _)?: schedule = .every(milliseconds: interval, anchor: self.wall + interval)
        case .cron(let cron, _)?: schedule = .cron(cron, offsets ?? .utc)
        case .once?, nil: return nil
        }
        guard let first = schedule.next(after: self.wall), let second = schedule.next(after: first) else { return nil }
        return (schedule, offsets, first, second)
    }

    private mutating func restart(_ plan: SchedulePlan, _ fresh: FreshStart, at due: UInt64) {
        if case .every(let interval, _) = fresh.schedule {
            self.rhythm = Schedule.every(milliseconds: interval, anchor: due).text
        }
        self.next = due
        if self.progress == nil {
            self.arm(Self.timer, plan.rhythm, self.mark)
        } else {
            self.expect(due, in: fresh.offsets)
        }
    }
}
