internal import MeshCore
internal import MeshRaft

/// What a schedule text means. It is asked by the leader only, and its answer is in the log.
public protocol TimerSchedules: Sendable {
    /// When it is due next after a wall clock, in milliseconds since 1970; nil if never, or if the text means nothing.
    func next(of schedule: String, after wall: UInt64) -> UInt64?
}

/// Decides when the timers of a partition fire. A timer fires once, by a log entry, after the clocks of a quorum have
/// passed its time.
///
/// The disk has the timers in the order in which they are due, so the watch remembers only the soonest.
struct TimerWatch: Sendable {
    enum Input: Sendable {
        /// An applied entry has armed these timers.
        case armed([ArmedTimer])
        /// `agreedWall` is the time by the clocks of a quorum, if one has been heard.
        case wake(agreedWall: UInt64?)
        case read([StorageEntry])
        case applied(TimerFired)
        case refused(TimerFired)
    }

    enum Effect: Sendable {
        case read(StateRead)
        case propose(TimerFired)
    }

    private struct Key: Hashable, Sendable {
        var path: ActorPath
        var timer: TimerID

        init(_ path: ActorPath, _ timer: TimerID) { (self.path, self.timer) = (path, timer) }
    }

    private static let readMax = 64
    private static let readBytesMax = 64 << 10

    private let schedules: any TimerSchedules
    private let clockTimeout: Duration
    private let pause: Duration
    /// The soonest due time, in milliseconds since 1970. A new leader does not know it, so it begins with a read.
    private var soonest: UInt64? = 0
    /// The quorum's time when the read in progress began.
    private var readingAt: UInt64?
    /// When the clocks of a quorum were last compared.
    private var lookedAt = Instant(nanoseconds: 0)
    /// No read begins earlier, because the clocks did not agree or too many timers were firing.
    private var notBefore = Instant(nanoseconds: 0)
    /// The occurrences that are on their way to the log.
    private var firing: [Key: LogIndex] = [:]
    private(set) var nextWake: Instant?

    init(schedules: any TimerSchedules, limits: LeadLimits) {
        self.schedules = schedules
        self.clockTimeout = limits.clockTimeout
        self.pause = limits.leaderPause
    }

    mutating func step(_ input: Input, at now: Instant, into effects: inout [Effect]) {
        switch input {
        case .armed(let timers): for timer in timers { self.note(timer.due) }
        case .wake(let agreedWall): self.readIfDue(by: agreedWall, at: now, into: &effects)
        case .read(let entries): self.fire(entries, into: &effects)
        case .applied(let fired): self.forget(fired)
        case .refused(let fired):
            self.forget(fired)
            self.soonest = 0
        }
    }

    /// Sets `nextWake` by the node's own clock. That clock may be wrong by hours, so it is trusted only for a while.
    mutating func plan(in context: LeadContext, mayFire: Bool) {
        self.nextWake = nil
        guard let soonest = self.soonest, self.readingAt == nil, mayFire else { return }
        let wait = Duration.milliseconds(soonest > context.wall ? Int64(clamping: soonest - context.wall) : 0)
        self.nextWake = max(min(context.now + wait, self.lookedAt + self.clockTimeout), self.notBefore)
    }

    private mutating func readIfDue(by agreedWall: UInt64?, at now: Instant, into effects: inout [Effect]) {
        guard let soonest = self.soonest, self.readingAt == nil, self.notBefore <= now else { return }
        self.lookedAt = now
        guard let agreedWall, agreedWall >= soonest, self.firing.count < Self.readMax else {
            self.notBefore = now + self.pause
            return
        }
        self.readingAt = agreedWall
        // A timer that is armed during the read sets it again.
        self.soonest = nil
        let (dues, limit) = (PartitionKeys.dues, Self.readMax + self.firing.count)
        effects.append(.read(.range(prefix: dues, start: dues, limit: limit, bytesMax: Self.readBytesMax)))
    }

    private mutating func fire(_ entries: [StorageEntry], into effects: inout [Effect]) {
        guard let wall = self.readingAt.take() else { return }
        for entry in entries {
            guard let (due, path, timer) = try? PartitionKeys.timer(ofDue: entry.key),
                let record = try? DueRecord(decoding: entry.value)
            else { continue }
            guard due <= wall else { return self.note(due) }
            guard self.firing.updateValue(record.occurrence, forKey: Key(path, timer)) != record.occurrence else {
                continue
            }
            // All missed occurrences fire as one.
            let next = record.schedule.isEmpty ? nil : self.schedules.next(of: record.schedule, after: max(due, wall))
            // A repeating timer queues no tick while its last one waits.
            let effect: TimerFired.Effect = next == nil ? .post : .coalesce
            effects.append(
                .propose(
                    TimerFired(path: path, timer: timer, occurrence: record.occurrence, next: next, effect: effect)))
        }
        // The whole page was due, so more may be.
        if entries.count >= Self.readMax { self.note(wall) }
    }

    private mutating func note(_ due: UInt64) { self.soonest = min(self.soonest ?? due, due) }

    private mutating func forget(_ fired: TimerFired) {
        let key = Key(fired.path, fired.timer)
        if fired.effect != .discard, self.firing[key] == fired.occurrence { self.firing[key] = nil }
    }
}
