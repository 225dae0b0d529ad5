internal import DequeModule
internal import MeshCore

/// The commands that wait for a log entry, and the entries that are proposed and not yet applied.
struct EntryQueue: Sendable {
    private let entryBytesMax: Int
    private let inFlightMax: Int
    private let gatheringMax: Duration
    private var gathered: Deque<LeadWork> = []
    private(set) var gatheredBytes = 0
    private var proposals: [UInt64: [LeadWork]] = [:]
    private var pace: EntryPace
    /// All gathered commands are deferrable, and wait until then for an entry that they can share.
    private var deferredUntil: Instant?
    /// The log has refused an entry, and would refuse another before then.
    private(set) var refusedUntil: Instant?
    /// When the last entry was proposed. Log time advances by the time since then.
    private(set) var proposedAt = Instant(nanoseconds: 0)

    init(limits: LeadLimits) {
        self.entryBytesMax = limits.entryBytesMax
        self.inFlightMax = limits.entriesInFlightMax
        self.gatheringMax = limits.gatheringMax
        self.pace = EntryPace(limits: limits)
    }

    var isEmpty: Bool { self.proposals.isEmpty && self.gathered.isEmpty }
    /// The proposed commands, and then the gathered ones, in order.
    var works: [LeadWork] { self.proposals.keys.sorted().flatMap { self.proposals[$0] ?? [] } + self.gathered }

    func works(of proposal: UInt64) -> [LeadWork] { self.proposals[proposal] ?? [] }

    // MARK: Time

    mutating func beginTerm(at now: Instant) { self.proposedAt = now }

    /// The first call of every step.
    mutating func passTime(to now: Instant) {
        self.pace.look(gathered: self.gathered.count, at: now)
        if let until = self.deferredUntil, until <= now { self.deferredUntil = nil }
    }

    /// The milliseconds since the last entry was proposed.
    func elapsed(at now: Instant) -> Int64 { (now - self.proposedAt).nanoseconds / 1_000_000 }

    /// Whether an entry should be proposed now.
    var isDue: Bool {
        !self.gathered.isEmpty
            && (self.pace.isDue(gathered: self.gathered.count) || self.gatheredBytes >= self.entryBytesMax)
            && self.proposals.count < self.inFlightMax && self.deferredUntil == nil
    }

    /// When the gathered commands stop waiting for more; nil if they do not wait for a time.
    var waitsUntil: Instant? {
        guard !self.gathered.isEmpty, !self.isDue, self.proposals.count < self.inFlightMax else { return nil }
        return self.deferredUntil ?? self.pace.waitsUntil
    }

    mutating func pause(until: Instant) { self.refusedUntil = until }

    /// Ends the pause after a refusal if it is over, and returns whether entries may be proposed.
    mutating func resume(at now: Instant) -> Bool {
        if let until = self.refusedUntil, now < until { return false }
        self.refusedUntil = nil
        return true
    }

    // MARK: Gathering

    mutating func gather(_ work: LeadWork) {
        self.gathered.append(work)
        self.gatheredBytes += work.byteCount
        self.deferredUntil = nil
    }

    /// An entry costs every replica a write and a sync, so a command that no caller waits for shares the next one.
    mutating func gatherDeferred(_ work: LeadWork, at now: Instant) {
        let until = self.gathered.isEmpty ? now + self.gatheringMax : self.deferredUntil
        self.gather(work)
        self.deferredUntil = until
    }

    /// A caller now waits for the deferred commands.
    mutating func stopDeferring() { self.deferredUntil = nil }

    // MARK: Proposing

    /// The most commands that the next entry takes.
    var share: Int { self.pace.share(gathered: self.gathered.count).upperBound }
    var first: LeadWork? { self.gathered.first }

    mutating func removeFirst() { self.gatheredBytes -= self.gathered.removeFirst().byteCount }

    mutating func proposed(_ works: [LeadWork], as proposal: UInt64, at now: Instant) {
        // The fraction of a millisecond counts for the next entry, so that log time does not fall behind.
        self.proposedAt = self.proposedAt + .milliseconds(self.elapsed(at: now))
        self.proposals[proposal] = works
        self.pace.proposed(proposal, with: works.count, at: now)
    }

    /// Returns the commands of an entry that was applied, or never will be.
    mutating func ended(_ proposal: UInt64, isApplied: Bool, at now: Instant) -> [LeadWork]? {
        guard let works = self.proposals.removeValue(forKey: proposal) else { return nil }
        self.pace.ended(
            proposal, with: works.count, of: works.count(where: \.isSent), isApplied: isApplied,
            isLast: self.proposals.isEmpty, gathered: self.gathered.count, at: now)
        return works
    }
}

extension EntryQueue: CustomStringConvertible {
    var description: String { "\(self.proposals.count) entries in flight, \(self.gathered.count) commands gathered" }
}
