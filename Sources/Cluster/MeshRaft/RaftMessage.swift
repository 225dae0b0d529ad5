public import MeshCore

/// What replicas of a group say to each other.
///
/// Every message names the group's incarnation and both replicas in full: what was meant for an earlier replica of the
/// same node is not taken for this one.
public struct RaftMessage: Hashable, Sendable {
    public enum Body: Hashable, Sendable {
        case voteRequest(VoteRequest)
        case voteResponse(VoteResponse)
        case append(Append)
        case appendResponse(AppendResponse)
        case snapshotChunk(SnapshotChunk)
        case snapshotResponse(SnapshotResponse)
        /// Campaign at once: the leader hands over (§3.10).
        case timeoutNow
        /// Nothing is left to say: rely on the nodes' heartbeats until there is.
        case sleep(Sleep)
        case sleepResponse(Sleep)
        /// The set of replicas in force at this committed index is without the receiver: it is gone for good.
        case removed(at: LogIndex)
    }

    public var group: GroupID
    public var incarnation: GroupIncarnation
    public var from: ReplicaID
    public var to: ReplicaID
    /// The sender's term, durable before this was sent.
    public var term: Term
    public var body: Body

    public init(
        group: GroupID, incarnation: GroupIncarnation, from: ReplicaID, to: ReplicaID, term: Term, body: Body
    ) {
        self.group = group
        self.incarnation = incarnation
        self.from = from
        self.to = to
        self.term = term
        self.body = body
    }
}

/// RequestVote (Figure 3.1) and its pre-vote (§9.6).
public struct VoteRequest: Hashable, Sendable {
    /// A question only: nobody's term changes.
    public var isPreVote: Bool
    /// The leader asked for it, so that stickiness does not apply.
    public var isTransfer: Bool
    /// The term campaigned for.
    public var term: Term
    public var last: LogPosition
    /// Echoed, so that an answer is counted in the round it answers.
    public var round: UInt64
    /// For a short voter: the life in which it said so, if since then every other voter was heard, none short and none
    /// more up to date than the candidate, in terms below this one. 0: no such word.
    public var vouchedLife: UInt64

    public init(isPreVote: Bool, isTransfer: Bool, term: Term, last: LogPosition, round: UInt64, vouchedLife: UInt64) {
        self.isPreVote = isPreVote
        self.isTransfer = isTransfer
        self.term = term
        self.last = last
        self.round = round
        self.vouchedLife = vouchedLife
    }
}

public struct VoteResponse: Hashable, Sendable {
    public var isPreVote: Bool
    public var isGranted: Bool
    public var term: Term
    public var round: UInt64
    /// The voter's life if it is short; 0 if it is sound.
    public var shortLife: UInt64
    /// How long the voter will still refuse because of what it promised a leader.
    public var boundFor: Duration

    public init(
        isPreVote: Bool, isGranted: Bool, term: Term, round: UInt64, shortLife: UInt64, boundFor: Duration = .zero
    ) {
        self.isPreVote = isPreVote
        self.isGranted = isGranted
        self.term = term
        self.round = round
        self.shortLife = shortLife
        self.boundFor = boundFor
    }
}

/// AppendEntries (Figure 3.1); without entries it confirms leadership and tells the commit index.
public struct Append: Hashable, Sendable {
    public static let entriesMax = 4_096

    /// The entry before the first.
    public var previous: LogPosition
    public var commit: LogIndex
    /// The leader's clock when it sent this, which the answer repeats: leases count from here, not from the answer.
    public var stamp: Instant
    /// What the receiver is known to have acknowledged in this term; if it holds less, its disk has lost something.
    public var acknowledged: LogIndex
    /// Every voter holds the log up to here, so it may be dropped once applied.
    public var heldByAll: LogIndex
    public var entries: [LogEntry]

    public init(
        previous: LogPosition, commit: LogIndex, stamp: Instant, acknowledged: LogIndex, heldByAll: LogIndex,
        entries: [LogEntry]
    ) {
        self.previous = previous
        self.commit = commit
        self.stamp = stamp
        self.acknowledged = acknowledged
        self.heldByAll = heldByAll
        self.entries = entries
    }
}

public struct AppendResponse: Hashable, Sendable {
    public enum Outcome: Hashable, Sendable {
        /// The log is durable and the leader's up to this index.
        case matched(LogIndex)
        /// The entry before the first is not there. The hint is where the logs may still agree.
        case conflict(rejected: LogIndex, hint: LogPosition)
    }

    public var outcome: Outcome
    public var stamp: Instant
    public var applied: LogIndex
    /// The replica has lost something it acknowledged; what it acknowledges does not count.
    public var isShort: Bool

    public init(outcome: Outcome, stamp: Instant, applied: LogIndex, isShort: Bool) {
        self.outcome = outcome
        self.stamp = stamp
        self.applied = applied
        self.isShort = isShort
    }
}

/// InstallSnapshot (Figure 5.3), one chunk.
public struct SnapshotChunk: Hashable, Sendable {
    public static let bytesMax = 1 << 20

    public var position: LogPosition
    public var replicas: ReplicaHistory.Version
    public var offset: UInt64
    public var isLast: Bool
    public var stamp: Instant
    public var bytes: [UInt8]

    public init(
        position: LogPosition, replicas: ReplicaHistory.Version, offset: UInt64, isLast: Bool, stamp: Instant,
        bytes: [UInt8]
    ) {
        self.position = position
        self.replicas = replicas
        self.offset = offset
        self.isLast = isLast
        self.stamp = stamp
        self.bytes = bytes
    }
}

public struct SnapshotResponse: Hashable, Sendable {
    public var position: LogPosition
    /// The offset expected next.
    public var next: UInt64
    /// The replica has the state at that position, durable.
    public var isInstalled: Bool
    public var stamp: Instant

    public init(position: LogPosition, next: UInt64, isInstalled: Bool, stamp: Instant) {
        self.position = position
        self.next = next
        self.isInstalled = isInstalled
        self.stamp = stamp
    }
}

public struct Sleep: Hashable, Sendable {
    /// The last entry, which the sender has applied.
    public var index: LogIndex
    public var stamp: Instant

    public init(index: LogIndex, stamp: Instant) {
        self.index = index
        self.stamp = stamp
    }
}
