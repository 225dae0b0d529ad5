internal import DequeModule
internal import MeshCore

/// A message that was taken from a client and is not in the log yet.
///
/// An object, since it goes through several hands, and is larger than all of them.
final class Arrival: Sendable {
    let letter: Letter
    let session: Enqueue.Request?
    /// It has to be committed before it may run.
    let isRetry: Bool
    /// A call of a read-only method. It never enters the log, and counts as ephemeral.
    let isRead: Bool
    let byteCount: Int
    let messageCount: Int

    init(letter: Letter, session: Enqueue.Request?, isRetry: Bool, isRead: Bool = false) {
        self.letter = letter
        self.session = session
        self.isRetry = isRetry
        self.isRead = isRead
        self.byteCount = letter.envelope.message.byteCount
        self.messageCount = letter.messageCount
    }

    var id: MessageID { self.letter.envelope.message.id }
    var isBatch: Bool { self.letter.envelope.kind == .batch }
    var enqueue: Enqueue {
        let hasKey = self.letter.envelope.message.idempotency != nil
        let body = hasKey ? Fingerprint(of: self.letter.envelope.message.body) : nil
        return Enqueue(self.letter, bodyFingerprint: body, request: self.session)
    }
    /// Its requester asks for nothing but the outcome, so nothing is lost if a turn that changes nothing leaves no trace.
    var mayLeaveNoTrace: Bool {
        self.session == nil && self.letter.envelope.message.idempotency == nil && self.letter.envelope.kind == .ask
    }
}

/// The life of an actor on one host, from its first turn to its last.
struct Activation: Sendable {
    /// What stands behind its turns.
    enum Standing: Hashable, Sendable {
        /// Its first turn will bring its grant along.
        case none
        /// The grant is in the entry proposed under this number.
        case riding(UInt64)
        /// Its grant is in the own log, which is where this token comes from, and not committed yet.
        case proposed(FencingToken)
        case granted(FencingToken)
    }

    let id: ActivationID
    /// As it was when this began.
    let kind: ActorKind
    let host: Host
    var standing = Standing.none
    /// The token that the grant expects to find.
    var expects: FencingToken?
    /// The actor's version once all turns before have been applied.
    var version: UInt64
    /// The sequence numbers of the next order to the host and of the next turn to commit.
    /// A read-only turn uses no turn number.
    var orders: UInt64 = 0
    var turns: UInt64 = 0
    /// Its last turn is on its way to the log, and no other begins.
    var isEnding = false
    /// What the host has to know before its first turn.
    var state: [StorageEntry]?
    /// Its grant counts against no message: the host has it from an earlier leader and lives, or the grant before was given back
    /// unused.
    var isUncounted = false
    /// An earlier host was lost with its first message. No turn runs ahead of that one, which would be blamed for it.
    var isSuspect = false
    /// Keys of state after the last turn.
    var keys: Int

    init(
        _ id: ActivationID, of kind: ActorKind, on host: Host, version: UInt64, expects: FencingToken?,
        state: [StorageEntry]
    ) {
        self.id = id
        self.kind = kind
        self.host = host
        self.version = version
        self.expects = expects
        self.state = state
        self.keys = state.count
    }
}

/// What a turn is about.
enum TurnSource: Sendable {
    case waiting(MailboxTail.Waiting)
    /// Not in the log: the message and its turn are proposed together.
    case arrival(Arrival)
    case ephemeral(Arrival)

    var envelope: Envelope {
        switch self {
        case .waiting(let message): message.envelope
        case .arrival(let arrival), .ephemeral(let arrival): arrival.letter.envelope
        }
    }
}

/// What a lead knows of one actor that has messages or an activation.
///
/// An object of its lead alone: it has so many parts that a copy of it costs more than most things that are done with it.
final class LeadSlot {
    indirect enum Phase: Sendable {
        case dormant
        /// Waits for a host, under the number of the query; it is asked anew if nobody answers.
        case placing(ActivationID, until: Instant)
        /// Waits for the actor's state, under the number of the read.
        case loading(UInt64, ActivationID, Host)
        /// Waits for its grant, which must be committed before anything runs.
        case granting(Activation)
        case live(Activation)
    }

    /// A reply that waits until what it saw is known to be committed, and this leader to be the only one.
    struct PendingRead: Sendable {
        var arrival: Arrival
        var isEphemeral: Bool
        var reply: Outcome
        /// The last turn whose changes it saw.
        var turn: UInt64
        /// The confirmation that it waits for; nil if it has it.
        var round: UInt64?
        var emitted: [ActorEvent] = []
        /// The position after `turn`, once that is applied.
        var position: EventPosition?
    }

    var kind: ActorKind
    /// The first of each lane when this leader began: an earlier one may have had so many run, outside of the mesh too.
    var inherited: [Range<MailboxOffset>] = []
    /// Messages that this leader has had run, and that wait again. Only of actors that are not inline.
    var begun: Set<MailboxOffset> = []
    /// What it was when its activation was asked for: the host may have begun that one's program.
    @Indirect var askedKind: ActorKind?
    /// Nobody answers at its path any more; its messages wait until somebody does.
    var isOrphan = false
    /// An operator wants the next turn to run in a new activation.
    var mustRestart = false
    var phase = Phase.dormant
    var running = TurnPipeline()
    var tail = MailboxTail()
    /// In the order in which they came.
    private(set) var arrivals: Deque<Arrival> = []
    /// Messages that they bring.
    private(set) var arriving = 0
    /// When its calls are stored, unless a turn ends first.
    var storeAt = Instant(nanoseconds: 0)
    var isInStoreQueue = false
    var ephemerals: Deque<Arrival> = []
    /// Calls of read-only methods, each with the ends of the mailbox's lanes when it came.
    var waitingReads: Deque<(arrival: Arrival, behind: [MailboxOffset])> = []
    var ranEphemeral = false
    /// A message has entered its mailbox since this slot was made.
    var hasHadMail = false
    var reads: Deque<PendingRead> = []
    /// Messages on their way through the log into the mailbox.
    var enqueuing = 0
    /// Failures on their way through the log: what comes after such a message must not overtake it.
    var failing = 0
    /// Turns, grants and failures on their way through the log. A new activation begins when none is left.
    var unapplied = 0
    /// The last turn of the live activation that was applied.
    var applied: UInt64 = 0
    /// The position after that turn, or at the start of the activation.
    var position: EventPosition?
    /// Nothing is tried before. Stays when it is over, until a turn begins.
    var pausedUntil: Instant?
    /// The disk did not give its next message, and is not asked before.
    var unreadableUntil: Instant?
    /// Failures in a row, on whatever message.
    var failures = 0
    @Indirect var preparation: TurnPreparation?
    /// A message has failed for good, and waits for room among the dead letters.
    @Indirect var unburied: (offset: MailboxOffset, error: MeshError, isUnheardError: Bool)?
    /// An operator wants another try of the message that the log has as unburied.
    var ignoresUnburied = false
    /// Why it cannot run, if it cannot.
    var obstacle: String?
    /// The obstacle is that it could not be started.
    var isUnstartable = false
    /// Its pause ends when the workers change.
    var isParked = false
    /// The query that waits in this node's line for a place, or for which a place is kept.
    @Indirect var queuedAs: ActivationID?
    /// How often in a row no worker could take its message.
    var postponements = 0
    /// Why its turn waits for room in its worker. The lead's capacity does not count that turn.
    var backlog: String?
    /// The backlog in which a message has expired, until a turn succeeds.
    var lastBacklog: String?
    /// Since when the receivers of its messages have kept it from a turn.
    var heldSince: Instant?
    var overrun = Overrun()
    /// For the end of its oldest turn.
    @Indirect var timerLookup: TimerLookup?
    /// Where it ran last and what ended that, and how it came from host to host, the latest last.
    var lastHost: NodeID?
    var endReason = ""
    /// The last grant was given back: nothing was begun under it.
    var isGivenBack = false
    /// The last message that was ordered, but reached no code. One grant for it does not mean that it was tried.
    var postponed: MailboxOffset?
    var moves: [HostMove] = []
    /// When a round to a quorum last confirmed that its turns may touch what is outside.
    var confirmedAt: Instant?
    /// When its latest turn began.
    var turnBegan = Instant(nanoseconds: 0)
    /// For operators: since when it has waited for an activation, and its latest error.
    var waitingSince: Instant?
    var lastError: String?
    var idleSince: Instant?
    var isInIdleQueue = false
    /// Its bodies are to be gathered when the driver's turn ends, if they have not run by then.
    var isListed = false

    init(kind: ActorKind) { self.kind = kind }

    /// A pause that is over also overrides the retry time that the log has for the next message.
    func endPause() {
        self.pausedUntil = Instant(nanoseconds: 0)
        self.failures = 0
        // Another try of any other handler could repeat an effect, so it takes an operator's request for this actor.
        if self.kind.retry.isTransactional { self.unburied = nil }
    }

    func add(_ arrival: Arrival) {
        self.arrivals.append(arrival)
        self.arriving += arrival.messageCount
    }

    /// Its turn came to nothing: it is the first again.
    func giveBack(_ arrival: Arrival) {
        self.arrivals.prepend(arrival)
        self.arriving += arrival.messageCount
    }

    /// The first, which there is.
    func takeArrival() { self.arriving -= self.arrivals.removeFirst().messageCount }

    /// Frees the storage of its empty queues, which is as large as their longest burst.
    func shrink() {
        self.running.shrink()
        self.tail.shrink()
        if self.arrivals.isEmpty { self.arrivals = [] }
        if self.ephemerals.isEmpty { self.ephemerals = [] }
        if self.waitingReads.isEmpty { self.waitingReads = [] }
        if self.reads.isEmpty { self.reads = [] }
        if self.begun.isEmpty { self.begun = [] }
    }

    /// A waiting read is in no mailbox, so the list of stuck actors cannot explain it.
    static let noWorker = "no worker has taken it; 'meshnode workers' lists the workers"

    var reasonForWaiting: String? {
        guard self.obstacle == nil, case .placing = self.phase, self.kind.methods != nil else { return self.obstacle }
        return Self.noWorker
    }

    /// Nothing would be lost with it, if no message waits in the mailbox.
    var isDisposable: Bool {
        if case .dormant = self.phase {
            return self.arrivals.isEmpty && self.ephemerals.isEmpty && self.tail.taken.isEmpty
                && self.tail.reading == nil && self.enqueuing == 0 && self.unapplied == 0 && self.reads.isEmpty
                && self.waitingReads.isEmpty
        }
        return false
    }

    var activation: Activation? {
        get {
            switch self.phase {
            case .granting(let activation), .live(let activation): activation
            case .dormant, .placing, .loading: nil
            }
        }
        set {
            guard let newValue else { return }
            switch self.phase {
            case .granting: self.phase = .granting(newValue)
            case .live: self.phase = .live(newValue)
            case .dormant, .placing, .loading: preconditionFailure("no activation to change")
            }
        }
    }
}
