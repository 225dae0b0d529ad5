internal import MeshCore

/// For how long the requests to one partition have looked for its leader in vain.
///
/// They back off together. If each began with short pauses of its own, clients that keep coming would cost a mesh without a
/// quorum twenty times what they cost a sound one.
struct LeaderSearch {
    /// Most elections are over by then.
    private static let short = Duration.seconds(1)
    private static let pauseMax = Duration.milliseconds(800)

    private var longFrom = Instant.distantFuture

    func isLong(at now: Instant) -> Bool { self.longFrom < now }

    /// Before the next try: as long as the search is overdue, so that it doubles.
    func pause(at now: Instant) -> Duration { min(max(now - self.longFrom, PartitionRouter.pause), Self.pauseMax) }

    /// Nobody was named. Returns the pause.
    mutating func failed(at now: Instant) -> Duration {
        self.longFrom = min(self.longFrom, now + Self.short)
        return self.pause(at: now)
    }

    mutating func end() { self.longFrom = .distantFuture }
}
