/// What a replica's storage holds when its process starts.
public struct RecoveredReplica: Sendable {
    public var group: GroupID
    public var incarnation: GroupIncarnation
    public var id: ReplicaID
    public var state: HardState
    public var log: RaftLog
    public var history: ReplicaHistory
    public var applied: LogIndex
    /// Storage found less than its watermark says was durable once: entries up to this index were acknowledged. The term of the
    /// watermark is in `state` then.
    public var lost: LogIndex?

    public init(
        group: GroupID, incarnation: GroupIncarnation, id: ReplicaID, state: HardState, log: RaftLog,
        history: ReplicaHistory, applied: LogIndex, lost: LogIndex?
    ) {
        self.group = group
        self.incarnation = incarnation
        self.id = id
        self.state = state
        self.log = log
        self.history = history
        self.applied = applied
        self.lost = lost
    }

    /// A group's first replica, or one that a leader just added and that has nothing yet.
    public static func fresh(
        group: GroupID, incarnation: GroupIncarnation, id: ReplicaID, replicas: ReplicaSet, settings: RaftSettings
    ) -> RecoveredReplica {
        RecoveredReplica(
            group: group, incarnation: incarnation, id: id, state: HardState(),
            log: RaftLog(base: .zero, tailBytesMax: settings.tailBytesMax),
            history: ReplicaHistory(.init(index: 0, replicas: replicas)), applied: 0, lost: nil)
    }

    var shortfall: Shortfall? {
        guard let lost = self.lost else { return self.state.shortfall }
        return Shortfall(acknowledged: max(lost, self.state.shortfall?.acknowledged ?? 0))
    }
}

/// What must be durable before any message of the term is sent (Figure 3.1).
public struct HardState: Hashable, Sendable {
    public var term: Term = 0
    public var vote: ReplicaID?
    public var shortfall: Shortfall?

    public init(term: Term = 0, vote: ReplicaID? = nil, shortfall: Shortfall? = nil) {
        self.term = term
        self.vote = vote
        self.shortfall = shortfall
    }

    /// The replica has been in that term, and the disk forgot it. Otherwise a leader that was followed by another could make up for
    /// what the replica lost, with entries of its own. What was voted in the term is not known, so a short replica votes with care.
    public mutating func remember(_ term: Term) {
        guard term > self.term else { return }
        (self.term, self.vote) = (term, nil)
        self.shortfall?.acknowledged = 0
    }

    /// Up to where the leader of the term may count on a log that ended there. An earlier one's entries it has itself, or they
    /// were never committed.
    public func acknowledged(by last: LogPosition) -> LogIndex { last.term < self.term ? 0 : last.index }
}

/// A replica that holds less than it once acknowledged: perhaps a vote, perhaps entries that others count on.
public struct Shortfall: Hashable, Sendable {
    /// The log must be the leader's up to here again.
    public var acknowledged: LogIndex

    public init(acknowledged: LogIndex) { self.acknowledged = acknowledged }
}

/// One write of a replica. Writes are made durable in order: none may survive a crash that an earlier one does not.
public struct LogWrite: Hashable, Sendable {
    public var sequence: UInt64
    public var state: HardState?
    /// Remove entries from here on, before appending.
    public var truncateFrom: LogIndex?
    public var entries: [LogEntry]
    /// The replica belongs to this incarnation from this write on.
    public var incarnation: GroupIncarnation?

    public init(
        sequence: UInt64, state: HardState?, truncateFrom: LogIndex?, entries: [LogEntry],
        incarnation: GroupIncarnation? = nil
    ) {
        self.incarnation = incarnation
        self.sequence = sequence
        self.state = state
        self.truncateFrom = truncateFrom
        self.entries = entries
    }
}

public enum LoadPurpose: Hashable, Sendable {
    case apply
    case replicate(ReplicaID)
}

/// Payloads older than the tail in memory. The answer has at least one entry, or none if they are gone.
public struct LoadRequest: Hashable, Sendable {
    public var purpose: LoadPurpose
    public var first: LogIndex
    public var last: LogIndex
    public var bytesMax: Int

    public init(purpose: LoadPurpose, first: LogIndex, last: LogIndex, bytesMax: Int) {
        self.purpose = purpose
        self.first = first
        self.last = last
        self.bytesMax = bytesMax
    }
}
