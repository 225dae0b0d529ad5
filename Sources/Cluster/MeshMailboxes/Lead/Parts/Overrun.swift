internal import MeshCore

/// Decides which calls an overloaded actor gives up before their deadlines.
///
/// The oldest call in such a mailbox has almost no time left, so the actor would answer every call just too late. No turn
/// begins while the log takes an expiry, so calls are given up in batches.
struct Overrun: Sendable {
    /// How long one expired call is evidence of overload.
    private static let lasts = Duration.seconds(5)
    /// For the commit and the reply's way to the caller.
    private static let replyTime = Duration.milliseconds(100)

    private var until = Instant(nanoseconds: 0)
    /// The shorter of the last two counts, so that one slow turn gives up no call.
    private var turnTimes = (last: Duration.zero, before: Duration.zero)
    /// Calls with an earlier deadline are given up. By the wall clock, in milliseconds.
    private var cutoff: UInt64 = 0

    func isActive(at now: Instant) -> Bool { now < self.until }

    mutating func noteExpiredCall(at now: Instant) { self.until = now + Self.lasts }

    mutating func noteTurn(taking time: Duration) { self.turnTimes = (time, self.turnTimes.last) }

    /// - Parameter running: the turns that the call would have to wait for.
    mutating func givesUp(callDue deadline: UInt64, behind running: Int, at now: Instant, wall: UInt64) -> Bool {
        guard self.isActive(at: now) else { return false }
        let turns = min(self.turnTimes.last, self.turnTimes.before) * (running + 2)
        let needed = UInt64(clamping: (turns + Self.replyTime).milliseconds)
        if deadline < wall + needed { self.cutoff = wall + 3 * needed }
        return deadline < self.cutoff
    }
}
