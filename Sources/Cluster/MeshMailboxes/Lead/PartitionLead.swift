public import MeshCore
public import MeshRaft

/// The leader's side of a partition, beside the replicated state. It admits messages, orders turns, and
/// answers.
///
/// Nothing in it survives: a new leader finds in the state all that was ever acknowledged. So whatever is seen from outside
/// (an acceptance, a reply, a message to another actor) leaves only after the entry that it rests on was applied, and
/// what is run before that is a guess which the state checks (`Turn.fence`, `Turn.basis`).
///
/// Each of its parts keeps its own state: `Callers`, `EntryQueue`, `Outbox`, `TimerWatch`, `HostWatch`, `Handover` and a
/// few smaller ones. The lead itself keeps the actors' slots and connects the parts. Its files follow a message's life:
/// requests, dispatch, deadlines, activations, turns, failures, the log, and the outcomes of entries.
public struct PartitionLead: GroupLead {
    public typealias State = PartitionState
    public typealias Request = PartitionRequest
    public typealias Output = PartitionOutput
    public typealias Effects = LeadEffects<PartitionOutput>

    let partition: Partition
    let placement: Placement
    let host: Host
    let kinds: any ActorKinds
    let schedules: any TimerSchedules
    let limits: LeadLimits
    var random: RandomSource

    var isLeading = false
    var term: Term = 0
    /// The last entry of earlier leaders. They made the grants up to this index.
    var inherited: LogIndex = 0
    /// When the last entry was applied.
    var appliedAt = Instant(nanoseconds: 0)
    /// When an entry is due without any command, so that log time passes.
    var tickAt: Instant?
    /// Until then the backlogs of workers count as harmful, because a message has expired in one.
    var backlogsHarmUntil = Instant(nanoseconds: 0)
    public internal(set) var tally = LeadTally()

    // The parts.
    var callers: Callers
    var intake = Intake()
    var capacity: LeadCapacity
    var entries: EntryQueue
    var questions = LeadQuestions()
    var rounds = LeaderRounds()
    var hosts: HostWatch
    var outbox: Outbox
    var timers: TimerWatch
    var handover = Handover()

    // The actors.
    var slots = PathTable<LeadSlot>()
    /// The size of the message bodies in all slots.
    var tailBytes = 0
    var activations: [ActivationID: ActorPath] = [:]
    var placements: [ActivationID: ActorPath] = [:]
    var lives = LifeWork()
    var erasures: [ActorPath: Erasure] = [:]
    var repairs: [ActorPath: PendingRepair] = [:]
    var watched: Set<ActorPath> = []
    var ring = ReadyRing(weights: [16, 4, 1])
    /// Actors whose arrivals are queued through the log, unless they run before the end of the driver's turn.
    var listed: [ActorPath] = []
    var pauses = DeadlineQueue<ActorPath>()
    var idle = DeadlineQueue<ActorPath>()
    /// Actors with calls that are not stored yet.
    var unstored = DeadlineQueue<ActorPath>()
    /// Actors that had messages when this term began, and are not in the ring yet.
    var recovering: RecoveryCursor?
    /// Those of them that had no definition. They are looked at again when definitions change.
    var inheritedOrphans: Set<ActorPath> = []

    public init(
        partition: Partition, placement: Placement, host: Host, kinds: any ActorKinds, schedules: any TimerSchedules,
        limits: LeadLimits = LeadLimits(), seed: UInt64
    ) {
        self.partition = partition
        self.placement = placement
        self.host = host
        self.kinds = kinds
        self.schedules = schedules
        self.limits = limits
        self.entries = EntryQueue(limits: limits)
        self.callers = Callers(of: partition, limits: limits)
        self.capacity = LeadCapacity(limits: limits)
        self.hosts = HostWatch(on: host.node, limits: limits)
        self.outbox = Outbox(of: partition, limits: limits)
        self.timers = TimerWatch(schedules: schedules, limits: limits)
        self.random = RandomSource(seed: seed)
    }

    public mutating func step(
        _ input: LeadInput<EntryOutcome, PartitionRequest>, over state: PartitionState, in context: LeadContext,
        into effects: inout Effects
    ) {
        self.entries.passTime(to: context.now)
        switch input {
        case .request(let request): self.receive(request, over: state, in: context, into: &effects)
        case .ready: self.begin(over: state, in: context, into: &effects)
        case .resigned, .stopped: self.resign(in: context, into: &effects)
        case .accepted(let number, let position): self.appended(number, at: position, in: context)
        case .applied(_, let outcome, let proposal):
            self.applied(outcome, of: proposal, over: state, in: context, into: &effects)
        case .refused(let number, let rejection): self.refused(number, rejection, in: context, into: &effects)
        case .unresolved(let number, _): self.unresolved(number, at: context.now, into: &effects)
        case .confirmed(let number): self.confirmed(number, in: context, into: &effects)
        case .read(let number, let answers): self.read(number, answers, over: state, in: context, into: &effects)
        case .wake: self.wake(over: state, in: context, into: &effects)
        }
        self.dispatch(over: state, in: context, into: &effects)
    }

    private mutating func receive(
        _ request: PartitionRequest, over state: PartitionState, in context: LeadContext, into effects: inout Effects
    ) {
        guard self.isLeading else { return self.refer(request, in: context, into: &effects) }
        switch request {
        case .message(let request): self.admit(request, over: state, in: context, into: &effects)
        case .refused(let request, let error):
            self.admit(request, refusing: error, over: state, in: context, into: &effects)
        case .openSession(let requester): self.gather(.session(requester), for: requester, into: &effects)
        case .turn(let report): self.reported(report, over: state, in: context, into: &effects)
        case .renewed(let id): self.hosts.step(.renewed, of: id, at: context.now)
        case .read(let id, let order, let read): self.hold(read, of: id, order: order, over: state, into: &effects)
        case .waiting(let id, let reason): self.waiting(id, because: reason, at: context.now)
        case .unserved(let id): self.unserved(id, over: state, in: context)
        case .workersChanged: self.workersChanged()
        case .vacancy(let id, let path): self.vacancy(id, for: path, at: context.now, into: &effects)
        case .missing(let id, let order): self.missing(id, order: order, into: &effects)
        case .disowned(let id): self.disowned(id, into: &effects)
        case .hostGone(let host): self.hostGone(host, in: context, into: &effects)
        case .placed(let id, let placed): self.placed(id, placed, over: state, in: context, into: &effects)
        case .kindsChanged: self.kindsChanged(over: state)
        case .delivery(let delivery, let route):
            self.receive(delivery, from: route, over: state, in: context, into: &effects)
        case .delivered(let answer): self.stepOutbox(.answered(answer), over: state, at: context.now, into: &effects)
        case .deadLetters(let command, let requester):
            let command = self.closingCallbacks(in: command, over: state)
            self.gather(.deadLetters(command, requester), for: requester, into: &effects)
        case .erase(let path, let requester): self.erase(path, for: requester, into: &effects)
        case .repair(let path, let repair, let requester):
            self.repair(path, by: repair, for: requester, over: state, into: &effects)
        case .watch(let path, let isOn): if isOn { self.watched.insert(path) } else { self.watched.remove(path) }
        case .restart(let revisions, let endsActivations): self.restart(revisions, endingActivations: endsActivations)
        case .evict(let cutoff): self.evict(idleSince: cutoff, into: &effects)
        case .drain(let deadline, let isLast): self.handover.step(.drain(by: deadline, isLast: isLast))
        case .drainIfIdle(let deadline): self.handover.step(.drainIfIdle(by: deadline))
        case .resume: self.handover.step(.resume)
        }
    }

    /// Clients can wait, and deliveries are repeated. What hosts report and what the node wants is said once.
    public static func mayRefuse(_ request: PartitionRequest) -> Bool {
        switch request {
        case .message, .refused, .openSession, .deadLetters, .erase, .repair, .delivery: true
        case .read: false
        case .turn, .renewed, .missing, .disowned, .hostGone, .placed, .kindsChanged, .delivered, .drain, .drainIfIdle,
            .resume, .restart, .watch, .evict, .waiting, .unserved, .workersChanged, .vacancy:
            false
        }
    }

    private mutating func gather(_ work: LeadWork, for requester: Requester, into effects: inout Effects) {
        guard self.hasRoom(for: work.byteCount) else {
            return effects.put(
                .answer(
                    requester,
                    .refused(
                        MeshError(
                            .overloaded, "\(self.partition) has too many uncommitted writes",
                            retryAfter: self.limits.overloadPause))))
        }
        self.entries.gather(work)
    }

    var mayBeginTurns: Bool { self.isLeading && self.handover.isServing }
}

extension PartitionLead {
    /// Bodies of waiting messages that are kept; the others are read when their turn comes.
    public var bodiesInMemory: Int { self.slots.values.reduce(0) { $0 + $1.tail.count } }
}

/// The leader's view of one actor, for operators.
public struct LeadActivity: Hashable, Sendable {
    public struct RunningTurn: Hashable, Sendable {
        public var message: MessageID
        /// Nil if the message is not in the mailbox.
        public var offset: MailboxOffset?
        public var since: Instant
    }

    public var isLive: Bool
    public var host: NodeID?
    /// Why it cannot run, if it cannot.
    public var obstacle: String?
    /// Turns in a row that failed, if it pauses because of that.
    public var failures: Int
    public var moves: [HostMove]
    public var turn: RunningTurn?
    /// It has asked for a host, and has no answer yet.
    public var isPlacing = false
    /// Since when it has waited for an activation.
    public var waitingSince: Instant?
    /// Of the latest turn that failed under this leader.
    public var lastError: String?
}

/// An activation came to another host.
public struct HostMove: Hashable, Sendable {
    public static let keptMax = 4
    public static let reasonBytesMax = 512

    /// By the leader's wall clock, in milliseconds since 1970.
    public var at: UInt64
    public var from: NodeID
    public var to: NodeID
    public var reason: String

    public init(at wall: UInt64, from: NodeID, to: NodeID, reason: String) {
        self.at = wall
        self.from = from
        self.to = to
        self.reason = clipped(reason, toBytes: Self.reasonBytesMax)
    }
}

extension PartitionLead {
    /// Actors with an activation, in order.
    public var activePaths: [ActorPath] { self.activations.values.sorted() }

    public func activity(of path: ActorPath) -> LeadActivity? {
        guard let slot = self.slots[path] else { return nil }
        var activity = LeadActivity(
            isLive: slot.activation != nil, host: slot.activation?.host.node, obstacle: slot.obstacle,
            failures: slot.pausedUntil == nil ? 0 : slot.failures, moves: slot.moves)
        if let source = slot.running.first?.source, slot.backlog == nil {
            activity.turn = LeadActivity.RunningTurn(message: source.envelope.message.id, since: slot.turnBegan)
            if case .waiting(let message) = source { activity.turn?.offset = message.offset }
        }
        if case .placing = slot.phase { activity.isPlacing = true }
        (activity.waitingSince, activity.lastError) = (slot.waitingSince, slot.lastError)
        return activity
    }
}
