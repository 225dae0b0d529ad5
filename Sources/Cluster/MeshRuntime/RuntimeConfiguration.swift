internal import Glibc
internal import MeshAPI
public import MeshCore
public import MeshMailboxes

/// The runtime's limits; those of partitions are in `LeadLimits` and `PartitionRules`.
public struct RuntimeConfiguration: Sendable {
    /// Programs that run on this node at once, a process each.
    public var workersMax = 256
    /// Active built-in actors and actors in workers. Beyond it, the longest idle ones end.
    public var activeActorsMax = 50_000
    /// Sends, calls and queries that wait for an answer.
    public var requestsMax = 100_000
    /// Between starts of a handler that cannot be started; doubles from the first to the last.
    public var backoff: ClosedRange<Duration> = .milliseconds(200) ... .seconds(30)
    /// The timeout for a call, and for waiting until a sent message is durable.
    public var timeout: Duration = .seconds(30)
    public var listingTimeout: Duration = .seconds(2)
    /// For the word of the leader of the meta group, and for another one to be elected.
    public var adminRequestTimeout: Duration = .seconds(10)
    public var listingMax = 10_000
    /// How often the digests of others' definitions are looked at.
    public var definitionsInterval: Duration = .seconds(5)
    /// Milliseconds since 1970.
    public var wallClock: @Sendable () -> UInt64 = MeshAPI.wallClock
    /// For tests only.
    public var planted = Planted<PartitionFlaw>()
    public var buggify = Buggify.off

    public init() {}

    /// Both clocks of the runtime, as shards ask for them.
    public var moment: @Sendable () -> Moment {
        let wallClock = self.wallClock
        return { Moment(now: MonotonicClock.now, wall: wallClock()) }
    }

    func backoff(afterFailures failures: Int) -> Duration {
        min(self.backoff.upperBound, self.backoff.lowerBound * (1 << min(max(failures - 1, 0), 16)))
    }
}

/// The monotonic clock that the runtime's deadlines are on. It goes on while the machine sleeps.
public enum MonotonicClock {
    private static let origin = Self.sinceBoot

    public static var now: Instant {
        // The origin is made when it is first asked for: before `now` is read, lest time begin before it.
        let origin = Self.origin
        return Instant(nanoseconds: Self.sinceBoot - origin)
    }

    private static var sinceBoot: UInt64 {
        var time = timespec()
        unsafe clock_gettime(CLOCK_BOOTTIME, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }
}
