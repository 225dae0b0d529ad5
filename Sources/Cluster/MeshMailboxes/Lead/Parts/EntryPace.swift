internal import MeshCore

/// When a leader proposes its next entry, and how many commands that takes: one entry with many costs every replica much less than many
/// with one (docs/internals/partitions.md).
///
/// While several commands are on their way the next entry fills. When they have arrived it waits for their senders, who were
/// answered together and come back together: the first would have an entry of its own. A single command on its way is not waited for.
struct EntryPace: Sendable {
    /// After a long wait to which no more than half came, so many are short.
    private static let shortWaits = 16

    private let limits: LeadLimits
    private var inFlight = 0
    /// About so many commands are gathered, on their way or just applied at any time.
    private var atOnce = 0
    /// What an entry takes from here into the state, if it does not wait for another; and the one that tells it next.
    private var commitTime = Duration.seconds(3_600)
    private var timed: (entry: UInt64, since: Instant)?

    /// So many commands are awaited, until then, unless that is over.
    private var returning = 0
    private(set) var waitsUntil = Instant(nanoseconds: 0)
    private var hasWaited = true
    /// Senders who have that long wait, if it is one.
    private var hopedFor = 0
    private var shortWaits = 0

    init(limits: LeadLimits) { self.limits = limits }

    /// What is gathered has waited for more long enough, or is enough.
    func isDue(gathered: Int) -> Bool {
        if self.hasWaited { return true }
        let least = self.share(gathered: gathered).lowerBound
        return gathered >= (self.inFlight > 1 ? least : min(self.returning, least))
    }

    /// How many commands an entry waits for, and how many it takes: half of all, so that the leader works on the messages of some
    /// senders while the replicas write those of the others. Where that takes longer than the work, all are better written at once.
    func share(gathered: Int) -> ClosedRange<Int> {
        let most = self.limits.entryCommandsMax
        let all = max(self.atOnce, gathered + self.inFlight)
        guard all >= self.limits.alternatingMin, self.commitTime < self.limits.workTime * all else {
            return most...most
        }
        return min(all / 2, most)...min((all + 1) / 2, most)
    }

    mutating func proposed(_ entry: UInt64, with commands: Int, at now: Instant) {
        self.inFlight += commands
        if self.timed == nil { self.timed = (entry, now) }
        self.wait(until: now + self.limits.gatheringMax)
    }

    /// It was applied, or will not be. The senders of some of its commands are answered now.
    mutating func ended(
        _ entry: UInt64, with commands: Int, of senders: Int, isApplied: Bool, isLast: Bool, gathered: Int,
        at now: Instant
    ) {
        self.inFlight -= commands
        // Senders who were answered and have not come back are not seen, so it goes down slowly.
        let seen = commands + gathered + self.inFlight
        self.atOnce = max(seen, min(self.atOnce, 2 * self.limits.entryCommandsMax) - 1)
        if let timed = self.timed, timed.entry == entry {
            self.timed = nil
            // The shortest of late: some wait for the entry before them.
            let time = min(now - timed.since, self.commitTime + self.commitTime / 16 + .microseconds(1))
            if isApplied { self.commitTime = time }
        }
        if isLast, senders > 1 { self.wait(for: senders, gathered: gathered, at: now) }
    }

    /// Where entries take long, half of that is well spent if the senders come: who is too late waits for a whole one.
    private mutating func wait(for senders: Int, gathered: Int, at now: Instant) {
        var time = self.limits.returnTime.base + self.limits.returnTime.each * senders
        var hopedFor = 0
        if self.shortWaits > 0 {
            self.shortWaits -= 1
        } else if time < self.commitTime / 2 {
            time = self.commitTime / 2
            hopedFor = senders
        }
        self.wait(until: now + min(time, self.limits.gatheringMax))
        self.returning = min(gathered + senders, self.limits.entryCommandsMax)
        self.hopedFor = hopedFor
    }

    private mutating func wait(until instant: Instant) {
        self.returning = 0
        self.hopedFor = 0
        self.waitsUntil = instant
        self.hasWaited = false
    }

    /// Before anything else at that time.
    mutating func look(gathered: Int, at now: Instant) {
        guard !self.hasWaited, self.waitsUntil <= now else { return }
        self.hasWaited = true
        let isVain = self.hopedFor > 0 && 2 * (self.returning - gathered) >= self.hopedFor
        if isVain { self.shortWaits = Self.shortWaits }
    }
}
