public import MeshCore

/// Times, windows and limits of a group; the same for all its replicas.
public struct RaftSettings: Sendable {
    /// L: for so long after a heartbeat a voter grants nobody a vote. The leader's lease leans on it.
    public var stickiness = Duration.milliseconds(300)
    /// 0.95 L: clocks that drift 1 % in opposite directions differ by 2 % of L.
    public var lease = Duration.milliseconds(285)
    public var electionTimeout: ClosedRange<Duration> = .milliseconds(600)...(.milliseconds(800))
    /// How often a leader looks after its followers.
    public var tickInterval = Duration.milliseconds(100)
    /// Timers that may fire early do so at multiples of this, so that the groups of a node share the wake-up, the frames
    /// and the write. Zero for a group that runs alone.
    public var grid = Duration.zero
    /// So much later than others those followers get a few small entries that a quorum can do without; no more than that waits.
    public var reserveAfter = Duration.milliseconds(3)
    /// Entries that are committed without the reserve wait up to this much longer, for a point of the grid.
    public var reserveLag = Duration.zero
    public var reserveEntriesMax: LogIndex = 32
    public var reserveBytesMax = 8 << 10
    /// For so long everybody gets everything at once after an entry that was not committed by then; longer each time in a row.
    public var hurry: ClosedRange<Duration> = .milliseconds(30)...(.seconds(10))
    /// Nothing heard of what was sent: send it again.
    public var resendAfter = Duration.milliseconds(200)
    /// The longest wait for a follower whose answers have been slow.
    public var resendAfterMax = Duration.seconds(2)
    /// More than this is sent again only when the follower says that it lacks it. On a slow link, each copy would delay
    /// the answer long enough to cause the next.
    public var resendBytesMax = 128 << 10
    /// So long it becomes for a chunk of a snapshot, which the other disk has to take first.
    public var chunkResendMax = Duration.seconds(3)
    /// For the own disk to open a snapshot or to read a chunk.
    public var diskTimeout = Duration.seconds(60)
    /// A follower that was not heard for so long is sent no snapshot before it is heard again.
    public var goneAfter = Duration.seconds(5)
    /// A group with nothing to say for so long goes to sleep.
    public var sleepAfter = Duration.seconds(1)
    /// By so much later each next follower campaigns that was told of its leader's end, so that they do not split the vote.
    public var hintSpread = Duration.milliseconds(50)

    /// One append message, unless a single entry is larger.
    public var appendBytesMax = 256 << 10
    /// Under way to one follower and not answered.
    public var inFlightBytesMax = 4 << 20
    public var inFlightMessagesMax = 128
    public var chunkBytesMax = 256 << 10
    public var chunksInFlightMax: UInt64 = 4
    /// Given to the state machine at once.
    public var applyBytesMax = 1 << 20
    /// A follower that is about to get more lets so many committed entries, or bytes, come together before it applies them.
    public var applyEntriesMin: LogIndex = 32
    public var applyBytesMin = 64 << 10
    /// Payloads kept in memory.
    public var tailBytesMax = 4 << 20

    public var uncommittedBytesMax = 16 << 20
    public var payloadBytesMax = LogEntry.payloadBytesMax
    public var readsMax = 4_096
    /// Past this, applied entries are dropped though a follower lacks them.
    public var logBytesMax = 64 << 20
    /// Past this, proposals are refused until the log is shorter.
    public var logBytesLimit = 1 << 30
    /// Entries that go in one compaction, at least, unless they have `dropBytesMin`.
    public var dropEntriesMin: UInt64 = 1_024
    /// Well below what the disk keeps of logs in its journal alone: the sooner an entry is dropped, the less has to be moved from there.
    public var dropBytesMin = 4 << 20
    /// A group drops a log of this size when it falls asleep.
    public var idleLogBytesMax = 16 << 10
    /// A learner that lacks at most so many entries has caught up.
    public var promotionGapMax: UInt64 = 64

    /// A planted bug, which proves that the simulator would notice it. Only tests and `meshsim` set it.
    public var planted = Planted<RaftFlaw>()
    /// False lets a planted bug pass the assertions, so that the simulator's own checks have to find it.
    public var checksInvariants = true
    public var buggify = Buggify.off

    public init() {}

    /// The last point of the grid up to `due`, or `due` itself if that point is not in the future.
    public func aligned(_ due: Instant, at now: Instant) -> Instant {
        let step = UInt64(clamping: self.grid.nanoseconds)
        guard step > 0 else { return due }
        let point = Instant(nanoseconds: due.nanoseconds - due.nanoseconds % step)
        return point > now ? point : due
    }

    func tick(after now: Instant) -> Instant { self.aligned(now + self.tickInterval, at: now) }
}

public enum RaftFlaw: String, Sendable, CaseIterable {
    case voteNotSynced
    case acknowledgedBeforeSync
    case oldTermCommittedByCounting
    case noStickiness
    case leaseFromReceipt
    case servesBeforeNoop
    case twoChangesAtOnce
    case truncatedConfigurationKept
    /// A replica is its node, whatever entry added it.
    case replicaIsNode
    case leaseKeptAfterTransfer
    case shortReplicaVotes
    /// A leader takes any answer of a node for a renewal of its sleeping groups.
    case sleepersAlwaysRenewed
    /// A conflicting entry is not replaced.
    case conflictIgnored
    /// A follower adopts the leader's commit index, although it lacks those entries.
    case commitPastLog
}
