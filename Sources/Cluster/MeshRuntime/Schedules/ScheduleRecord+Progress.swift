internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes

// Due times enter a queue, and leave it one at a time: as a message, or when the starter has said what became of the run.
extension ScheduleRecord {
    private static let waitingMax = 100
    /// Limits the work of a turn after a long outage. `missed` is then too low.
    private static let countedMax = 10_000
    /// Without a catch-up window, a change of leaders still costs an agent no run.
    private static let agentWindow: UInt64 = 60_000
    /// Longer than a request may wait and take, so that only a lost one is repeated.
    private static let answerTimeout: UInt64 = 60_000
    private static let pauseMax: UInt64 = 5_000
    /// With the pauses between them, these tries take about six minutes.
    private static let failuresMax = 100

    mutating func set(_ plan: SchedulePlan, in zone: ZoneFile?, isDefined: Bool) throws(MeshError) {
        let earlier = self.progress
        try self.set(plan)
        var progress = ScheduleProgress(created: max(self.wall, (earlier?.created ?? 0) + 1), isDefined: isDefined)
        // The overlap policy also holds across a change of the plan.
        progress.lastRun = earlier?.lastRun
        self.progress = progress
        self.zone = zone?.bytes
        let offsets = zone?.offsets(from: self.wall)
        let first =
            if case .cron(let cron) = plan.rhythm { cron.next(after: self.wall, in: offsets ?? .utc) } else {
                self.next as UInt64?
            }
        self.expect(first, in: offsets)
    }

    mutating func expect(_ time: UInt64?, in zone: ZoneOffsets?) {
        self.progress?.isOver = time == nil
        self.progress?.nextLocal = time.flatMap { zone?.localTime($0) }
        self.next = time ?? .max
        self.arm(Self.timer, time.map { .once(.at($0)) } ?? .never, self.mark)
    }

    mutating func takeDueTimes(of plan: SchedulePlan, zones: TimeZones) {
        guard var progress = self.progress else { return }
        // Read each time, so that an update of the system's zone data takes effect.
        let file = plan.timezone.flatMap { try? zones.zone(named: $0) } ?? self.zone.flatMap { ZoneFile($0) }
        self.zone = file?.bytes ?? self.zone
        let offsets = file?.offsets(from: self.next)
        var schedule = Schedule(self.rhythm) ?? .once(at: self.next)
        if case .cron(let cron, _) = schedule, let offsets { schedule = .cron(cron, offsets) }

        // The leader's clock may be behind those that found the timer due.
        let first = self.next
        let now = max(self.wall, self.next)
        guard !self.isPaused else { return self.expect(schedule.next(after: now), in: offsets) }
        func times(within window: UInt64, limit: Int) -> [UInt64] {
            var times: [UInt64] = []
            var next = now - first <= window ? first : schedule.next(after: now - window - 1)
            while let time = next, time <= now, times.count < limit {
                times.append(time)
                next = schedule.next(after: time)
            }
            return times
        }
        let all = times(within: .max, limit: Self.countedMax)
        var window = plan.catchUp
        if case .agent = plan.target { window = window ?? Self.agentWindow }
        var taken = window.map { times(within: $0, limit: Self.waitingMax) } ?? []
        if taken.isEmpty, plan.catchUp == nil { taken = all.suffix(1) }
        taken = Array(taken.prefix(max(0, Self.waitingMax - progress.waiting.count)))

        let wasIdle = progress.waiting.isEmpty
        progress.waiting += taken
        progress.missed += UInt64(max(0, all.count - taken.count))
        self.progress = progress
        self.expect(schedule.next(after: now), in: offsets)
        if wasIdle { self.advance() }
    }

    /// Adds a due time beside the rhythm.
    mutating func runNow() throws(MeshError) {
        guard let text = self.plan else { return }
        if case .actor(let sending) = try SchedulePlan(text).target { return self.send(sending) }
        guard let waiting = self.progress?.waiting, waiting.count < Self.waitingMax else {
            throw MeshError(.conflict, "\(Self.waitingMax) due times of this schedule wait already", accepted: .yes)
        }
        // A due time identifies its run.
        let time = max(self.wall, (waiting.last ?? 0) + 1)
        let due = time == self.next ? time + 1 : time
        self.progress?.waiting.append(due)
        if waiting.isEmpty { self.advance() }
    }

    /// Handles the first due time that waits.
    mutating func advance() {
        guard let text = self.plan, let plan = try? SchedulePlan(text), let progress = self.progress else { return }
        guard let due = progress.waiting.first else { return self.rest() }
        switch plan.target {
        case .actor(let sending):
            // One in each turn, since a hundred bodies might exceed a log entry.
            self.send(sending)
            self.progress?.waiting.removeFirst()
            if progress.waiting.count > 1 { self.arm(Self.retryTimer, .once(.after(0))) } else { self.rest() }
        case .agent(let overlap):
            guard let starter = try? ActorPath("/meshnode/\(ScheduleStart.kind)/\(self.name)") else { return }
            let start = ScheduleStart(
                plan: String(decoding: text, as: UTF8.self), created: progress.created, due: due, overlap: overlap,
                previous: progress.lastRun, deadline: overlap == .queue ? nil : plan.catchUp.map { due + $0 })
            self.progress?.tries += 1
            var request = TurnAnswer.Sending(to: starter, JSON.encode(start))
            request.asks = true
            request.reference = self.progress?.reference ?? ""
            self.sendings.append(request)
            self.arm(Self.retryTimer, .once(.after(Self.answerTimeout)))
        }
    }

    /// Nothing waits. A one-time schedule that achieved nothing stays, so that the list shows why.
    private mutating func rest() {
        self.arm(Self.retryTimer, .never)
        if self.progress?.isOver == true, self.sent > 0 { self.forget() }
    }

    mutating func settle(_ outcome: ScheduleStart.Outcome, of reference: String) {
        // Also a run that an earlier plan asked for must not be overlapped.
        if case .started(let run) = outcome { self.progress?.lastRun = run }
        guard var progress = self.progress, reference == progress.reference else { return }
        var isSettled = true
        switch outcome {
        case .started:
            self.sent += 1
            progress.error = nil
        case .skipped(let run):
            progress.skipped += 1
            progress.lastRun = run
        case .missed: progress.missed += 1
        case .blocked(let run):
            progress.lastRun = run
            isSettled = false
        case .refused(let message), .unavailable(let message):
            progress.error = ScheduleProgress.Failure(time: self.wall, message: clipped(message, toBytes: 1_024))
            progress.failures += 1
            if case .unavailable = outcome { isSettled = progress.failures >= Self.failuresMax }
            if isSettled { self.givenUp += 1 }
        }
        if isSettled {
            progress.waiting.removeFirst()
            progress.tries = 0
            progress.failures = 0
        }
        self.progress = progress
        guard !isSettled else { return self.advance() }
        self.arm(Self.retryTimer, .once(.after(min(100 * progress.tries, Self.pauseMax))))
    }
}
