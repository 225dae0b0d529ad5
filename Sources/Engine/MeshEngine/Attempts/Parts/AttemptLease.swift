/// The time in which no other attempt can have taken the run, and the part of it that is lent to the worker.
struct AttemptLease {
    /// The part of a lease that an attempt relies on. The run actor counts from a later moment, and the rest allows for
    /// its clock and for the way to a worker.
    private static let share = 0.75

    private(set) var end: ContinuousClock.Instant
    /// The time until which the worker may begin steps without asking.
    private(set) var termEnd: ContinuousClock.Instant?

    init(_ length: Duration, from sent: ContinuousClock.Instant) { self.end = sent + length * Self.share }

    var hasTerm: Bool { self.termEnd.map { $0 > .now } ?? false }

    mutating func extend(to lease: AttemptLease) { self.end = max(self.end, lease.end) }
    mutating func giveUp() { self.end = min(self.end, .now) }

    mutating func lend(until end: ContinuousClock.Instant) {
        assert(end <= self.end, "a worker's term outlasts the attempt's lease")
        self.termEnd = max(self.termEnd ?? end, end)
    }

    mutating func endTerm() { self.termEnd = nil }
}
