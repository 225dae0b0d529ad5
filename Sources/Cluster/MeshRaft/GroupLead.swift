public import MeshCore

/// The volatile half of a group: what its leader knows beside the replicated state, and what followers answer.
///
/// Each replica has one from its start to its end, for a request can reach any replica at any time. It decides, and the
/// driver does: proposals, reads of the disk and answers leave as effects, and whatever came of them is an input. Nothing
/// in it survives the process.
public protocol GroupLead: SendableMetatype {
    associatedtype State: ReplicatedState
    /// What comes to this group from elsewhere in the node.
    associatedtype Request: Sendable
    /// What goes from this group to elsewhere in the node.
    associatedtype Output: Sendable

    /// When `step(.wake)` is due at the latest.
    var nextWake: Instant { get }

    mutating func step(
        _ input: LeadInput<State.Outcome, Request>, over state: State, in context: LeadContext,
        into effects: inout LeadEffects<Output>)

    /// Ends a turn of the driver's loop in which this was stepped: what was gathered meanwhile is proposed as one entry.
    mutating func flush(over state: State, in context: LeadContext, into effects: inout LeadEffects<Output>)

    /// Whether `flush` would do anything now: a step after which it would not costs no turn of its own.
    var hasGathered: Bool { get }

    /// Whether the request can be turned away when too many wait: its sender is told, and comes again.
    static func mayRefuse(_ request: Request) -> Bool

    /// Whether a change of leader would now end work in progress. Moving replicas waits for such work.
    func wouldLoseWork(over state: State, at wall: UInt64) -> Bool
}

extension GroupLead {
    public static func mayRefuse(_ request: Request) -> Bool { true }
    public var hasGathered: Bool { true }
    public func wouldLoseWork(over state: State, at wall: UInt64) -> Bool { false }
}

public enum LeadInput<Outcome: Sendable, Request: Sendable>: Sendable {
    case request(Request)
    /// This replica leads, and has applied a no-op of its own term: from here on it serves, grants and runs turns.
    case ready
    /// It leads no longer. What it proposed and was not told of yet is still answered, by `applied` or `unresolved`.
    case resigned
    /// A proposal is in the own log at this position, which is not to say that it will be committed there. What it made has
    /// its token from here on.
    case accepted(UInt64, LogPosition)
    /// An entry was applied; on every replica, in order. `proposal` names it if it was proposed here.
    case applied(LogPosition, Outcome, proposal: UInt64?)
    /// Nothing was appended, or the confirmation cannot be had here.
    case refused(UInt64, Raft.Rejection)
    /// Another entry has the place of this proposal, so that it never takes effect; or a snapshot came over it, and
    /// nobody here knows.
    case unresolved(UInt64, isLost: Bool)
    /// The state is no older than the confirmation.
    case confirmed(UInt64)
    /// One list per read; of a single key, one entry or none.
    case read(UInt64, [[StorageEntry]])
    /// The replica ends here: it was removed, its data are damaged, or the node stops. Nothing follows.
    case stopped
    case wake
}

/// What a lead asks its driver for. Numbers are the lead's own and come back with the answers.
public struct LeadEffects<Output: Sendable>: Sendable {
    public struct Proposal: Sendable {
        public var id: UInt64
        public var payload: [UInt8]
    }

    public struct Read: Sendable {
        public var id: UInt64
        public var reads: [StateRead]
        /// The state keeps these keys in memory while they have unwritten changes, and does not have them there now.
        public var isOfDisk = false
    }

    /// Each becomes an entry of its own, in this order.
    public var proposals: [Proposal] = []
    public var reads: [Read] = []
    public var confirmations: [UInt64] = []
    public var outputs: [Output] = []

    public init() {}

    public mutating func propose(_ id: UInt64, _ payload: [UInt8]) {
        self.proposals.append(Proposal(id: id, payload: payload))
    }

    /// Reads the state as applied so far.
    public mutating func read(_ id: UInt64, _ reads: [StateRead], isOfDisk: Bool = false) {
        self.reads.append(Read(id: id, reads: reads, isOfDisk: isOfDisk))
    }

    /// Asks for a moment at which the state holds all that anybody was told of before: by the lease, or by a round to a
    /// quorum.
    public mutating func confirm(_ id: UInt64) { self.confirmations.append(id) }

    /// Inlinable, so that it is compiled for the outputs of the group at hand.
    @inlinable public mutating func put(_ output: Output) { self.outputs.append(output) }

    /// After most steps. Inlinable, so that it is compiled for the outputs of the group at hand, like the next.
    @inlinable public var isEmpty: Bool {
        self.proposals.isEmpty && self.reads.isEmpty && self.confirmations.isEmpty && self.outputs.isEmpty
    }

    /// For outputs of any kind it would cost more than all it clears.
    @inlinable public mutating func clear() {
        self.proposals.removeAll(keepingCapacity: true)
        self.reads.removeAll(keepingCapacity: true)
        self.confirmations.removeAll(keepingCapacity: true)
        self.outputs.removeAll(keepingCapacity: true)
    }
}

/// How things stand for a lead in one step.
public struct LeadContext: Sendable {
    public var group: GroupID
    public var incarnation: GroupIncarnation
    public var now: Instant
    /// This node's wall clock, in milliseconds since 1970.
    public var wall: UInt64
    public var term: Term
    /// Leads and is ready.
    public var isLeading: Bool
    /// Who leads, as far as is known here.
    public var leader: ReplicaID?
    /// Until then nobody else can have been elected: reads and outside effects need no further word.
    public var leaseEnd: Instant?
    /// The lower median of the wall clocks of the voters heard within a second; nil if they are no quorum. Only in `wake`.
    public var agreedWall: UInt64?

    public init(
        group: GroupID, incarnation: GroupIncarnation, now: Instant, wall: UInt64, term: Term, isLeading: Bool,
        leader: ReplicaID?, leaseEnd: Instant?, agreedWall: UInt64?
    ) {
        self.group = group
        self.incarnation = incarnation
        self.now = now
        self.wall = wall
        self.term = term
        self.isLeading = isLeading
        self.leader = leader
        self.leaseEnd = leaseEnd
        self.agreedWall = agreedWall
    }
}
