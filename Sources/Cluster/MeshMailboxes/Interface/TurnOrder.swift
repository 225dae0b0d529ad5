public import MeshCore
public import MeshRaft

/// One life of a node, as a place where activations run.
public struct Host: Hashable, Sendable {
    public var node: NodeID
    public var boot: UInt64

    public init(node: NodeID, boot: UInt64) {
        self.node = node
        self.boot = boot
    }
}

/// Names an activation between a lead and the host that runs it.
///
/// The fencing token cannot: that of a local activation is known only once its first turn is applied. A term has one
/// leader, so the pair is unique within the group.
public struct ActivationID: Hashable, Comparable, Sendable {
    public var term: Term
    public var number: UInt64

    /// In the order in which they began.
    public static func < (left: Self, right: Self) -> Bool { (left.term, left.number) < (right.term, right.number) }

    public init(term: Term, number: UInt64) {
        self.term = term
        self.number = number
    }
}

/// Run one turn: one message, on the state that the turns before it left.
public struct TurnOrder: Hashable, Sendable {
    /// How far the turns before it had come when it was ordered. It is not `committed` only for a method.
    public enum Basis: UInt8, Sendable {
        case committed
        case reported
        /// The host may still be running them. It runs this turn only if each of them `letsLaterTurnsRun`.
        case running
    }

    public var activation: ActivationID
    public var path: ActorPath
    /// Within the activation, from 1.
    public var number: UInt64
    public var envelope: Envelope
    /// The actor's version before it. A host that has begun the same message on the same version for another leader need not
    /// begin again.
    public var version: UInt64
    public var isEphemeral: Bool
    /// The message is committed, and so is the right to run it: it may touch what is outside of the mesh.
    public var isCommitted: Bool
    /// The whole state of the actor, with the first turn of an activation; the host keeps it from then on.
    public var state: [StorageEntry]?
    /// A host that is silent for longer loses the activation; it says `renewed` if the turn takes longer.
    public var limit: Duration
    /// The message's try, from which a handler derives idempotency keys. Nil for inline actors and ephemeral messages.
    public var messageTry: MessageTry?
    /// The caller's span, once the host has put the turn's own context into the envelope. It is never encoded.
    public var parentSpan: String?
    public var basis = Basis.committed
    /// A read-only method, which may change nothing except by a migration. It is ephemeral, but may be repeated.
    public var isRead = false

    public init(
        activation: ActivationID, path: ActorPath, number: UInt64, envelope: Envelope, version: UInt64,
        isEphemeral: Bool, isCommitted: Bool, state: [StorageEntry]?, limit: Duration,
        messageTry: MessageTry? = nil
    ) {
        self.activation = activation
        self.path = path
        self.number = number
        self.envelope = envelope
        self.version = version
        self.isEphemeral = isEphemeral
        self.isCommitted = isCommitted
        self.state = state
        self.limit = limit
        self.messageTry = messageTry
    }
}

/// What a host says of a turn that it was ordered to run.
public struct TurnReport: Hashable, Sendable {
    public enum End: Hashable, Sendable {
        case finished(TurnResult)
        /// The policy of the kind says what becomes of the message. The actor's state is as before.
        case failed(FailureType, MeshError)
        /// Nothing was done: this message is to be committed before it runs.
        case wantsCommit
        /// The message was given to nobody: what should have run it was gone before. The activation ends, and its grant counts
        /// against no message.
        case notBegun
        /// The host stops in good order, in the middle of the turn. No message is to blame for that either.
        case brokenOff

        /// The turns that were ordered behind this one stay valid.
        public var letsLaterTurnsRun: Bool {
            switch self {
            case .finished(let result): !result.endsLife
            case .failed(let failure, _): failure == .refusal
            case .wantsCommit, .notBegun, .brokenOff: false
            }
        }
    }

    public var activation: ActivationID
    public var number: UInt64
    public var end: End

    public init(_ activation: ActivationID, number: UInt64, _ end: End) {
        self.activation = activation
        self.number = number
        self.end = end
    }
}

/// What a turn did, all of which is committed or none.
public struct TurnResult: Hashable, Sendable {
    public var reply: [UInt8]
    public var changes: [StateChange]
    /// Of a large migration, which `changes` only names. They reach the leader ahead of the report.
    var pieces: [[UInt8]] = []
    /// How many keys the actor has now.
    public var keys: Int
    public var letters: [Letter]
    public var timers: [TimerChange]
    public var events: [[UInt8]]
    /// Nobody waits for its commit, so it may wait for the partition's next entry. Only an inline turn can say so.
    public var isDeferrable = false

    public init(
        reply: [UInt8] = [], changes: [StateChange] = [], keys: Int = 0, letters: [Letter] = [],
        timers: [TimerChange] = [], events: [[UInt8]] = []
    ) {
        self.reply = reply
        self.changes = changes
        self.keys = keys
        self.letters = letters
        self.timers = timers
        self.events = events
    }

    /// Nothing that is stored shows that the turn was ever run.
    var isReadOnly: Bool {
        self.changes.allSatisfy(\.emitsUnkeptEvent) && self.letters.isEmpty && self.timers.isEmpty
            && self.events.isEmpty
    }
}
