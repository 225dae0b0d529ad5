public import MeshAPI
internal import MeshCapabilities
public import MeshCore
public import MeshMailboxes
public import MeshRaft

/// The activations that run on this node, each in a program, for leaders of partitions here and elsewhere.
///
/// A value: what leaders want and what programs do goes in, what is to be started, run, ended and told comes out. Leaders come
/// and go; who leads now counts, and a turn that a predecessor ordered goes on for its successor if that one wants the same.
public struct Residences: Sendable {
    public struct Key: Hashable, Sendable {
        public var group: GroupID
        public var path: ActorPath

        public init(group: GroupID, path: ActorPath) {
            self.group = group
            self.path = path
        }
    }

    public enum Input: Sendable {
        /// `revision`: of the definition that this node knows. `isMobile`: it need not run where its leader is.
        /// `pool` and `idleAfter` are those of its `ActorKind`.
        case place(
            PlacementQuery, revision: UInt64?, isMobile: Bool = false, pool: ActivationPool? = nil,
            idleAfter: Duration? = nil, from: NodeID)
        case state(ActivationID, [StorageEntry])
        case run(TurnOrder, keys: Int?, from: NodeID)
        case check(ActivationID, order: UInt64, from: NodeID)
        case page(ActivationID, TurnRead.Page)
        case release(ActivationID)
        case started
        /// It could not be started, or ended before anything was asked of it.
        case failed(reason: String)
        /// The node lacks the resources to start it now.
        case starved(reason: String)
        /// The program did its turn, or could not.
        case finished(TurnEnd, ActorState)
        /// Its turn waits for room in a worker. An empty reason says that the wait is over.
        case waits(reason: String)
        /// Its turn waits for `Effect.page`.
        case read(TurnRead)
        /// It ended between two turns.
        case gone
        /// The program is taken down. Whoever asked meanwhile gets another.
        case ended
        case wake
    }

    public enum TurnEnd: Sendable {
        case report(TurnReport.End)
        /// It had ended before it was given the message, which is not the message's fault.
        case gone
    }

    public enum Effect: Sendable {
        case start(Key)
        /// The order still has its `state` if the actor does not build on its last turn here.
        case turn(Key, TurnOrder, ActorState)
        /// A turn behind those that the program has not finished, on the state that they leave. The driver reports the
        /// turns in order, and drops those behind one whose end does not `letsLaterTurnsRun`.
        case turnAhead(Key, TurnOrder)
        case page(Key, TurnRead.Page)
        /// Take the program down.
        case end(Key)
        case tell(HostFrame, GroupID, to: NodeID)
    }

    struct Question: Sendable {
        var query: PlacementQuery
        var lead: NodeID
        /// The revision of the definition on this node, or nil if this node has none.
        var revision: UInt64?
        var isMobile: Bool
        var pool: ActivationPool?
        var idleAfter: Duration?
    }

    /// The residences of one pool, or those of all programs.
    struct Occupancy: Sendable {
        var count = 0
        /// Those that can be evicted.
        var idle: Set<Key> = []
        /// The programs that are being taken down. A pool does not list its own.
        var ending: Set<Key> = []
        var line = RoomLine()
    }

    /// One program, from the question for a place to its end.
    struct Residence: Sendable {
        enum Phase: Sendable { case starting, idle, running, ending }

        /// Who asked last: reports go there.
        var lead: NodeID
        /// The latest activation that asked for this place, and the latest of its orders. Anything older would take the state here
        /// back, and the next turn would commit that. Streams keep the order of frames, but safety shall not rest on them.
        var placedFor: ActivationID
        var lastOrder: UInt64 = 0
        let revision: UInt64
        let isMobile: Bool
        /// The name of its pool; nil for a program.
        let pool: String?
        /// After this much idle time no leader knows it any more.
        let forgottenAfter: Duration
        var phase = Phase.starting
        /// Waits for it to run; or for its successor, if it is ending.
        @Indirect var question: Question?
        /// Nil if it is of nobody who leads now.
        var activation: ActivationID?
        var state = ActorState()
        /// Whose state that is.
        var stateOf: ActivationID?
        /// A state on its way here, in pieces.
        @Indirect var arriving: (of: ActivationID, entries: [StorageEntry], bytes: Int)?
        /// What the program is at.
        @Indirect var order: TurnOrder?
        /// The same leader's later orders, which the program has been given too.
        var ahead: [TurnOrder] = []
        /// Comes after it: another leader's, who does not want what the program is at.
        @Indirect var next: TurnOrder?
        /// The last order, without its message's body, and its report, which may be lost in transit and asked for again.
        @Indirect var reported: (order: TurnOrder, report: TurnReport)?
        /// The unanswered reads of `order`, and since when none was answered.
        @Indirect var reads: (open: [TurnRead], since: Instant)?
        var idleSince: Instant
        /// The program has ended, though its turn has not.
        var isGone = false
        /// Since it is up.
        var turns = 0
        var upSince: Instant

        var isUp: Bool { self.phase == .idle || self.phase == .running }
    }

    struct Failure: Sendable {
        var reason: String
        var count: Int
        var until: Instant
    }

    /// Failures that are remembered: those that are past count as none.
    private static let failuresMax = 4_096
    static let evictionSample = 16
    /// A place that was asked for and is not used is given up.
    static let unusedAfter = Duration.seconds(10)
    /// How long a leader lets an activation idle unless its kind says otherwise, and how much longer a host keeps it.
    static let idleAfter = Duration.seconds(300)
    static let idleMargin = Duration.seconds(60)

    /// After so many turns, or so long, a program that always has something to do gives its room to one that waits.
    static let turnsPerRoom = 64
    static let timePerRoom = Duration.seconds(10)
    /// A program that has been idle for less time may be between two messages, so a parked actor does not evict it.
    public static let evictableAfter = Duration.milliseconds(100)
    /// That this node is drained is said twice a second for as long as it is so, and nobody says when it is over.
    private static let drainCountsFor = Duration.seconds(3)
    /// Partitions move during a drain: the next leader may ask for the turn that has just ended.
    private static let reportKeptFor = Duration.seconds(2)

    let host: Host
    let configuration: RuntimeConfiguration
    var residences: [Key: Residence] = [:]
    var failures: [Key: Failure] = [:]
    var occupancy: [String?: Occupancy] = [:]
    /// Attempts to leave or stop that are in progress.
    var departures = 0
    private(set) var isClosed = false
    private var drainedUntil = Instant(nanoseconds: 0)

    public init(host: Host, configuration: RuntimeConfiguration) {
        self.host = host
        self.configuration = configuration
    }

    /// Programs that run, start or end.
    public var count: Int { self.residences.count }
    var mobileCount: Int { self.residences.values.count(where: \.isMobile) }
    var isBusy: Bool { self.residences.values.contains { $0.phase == .running } }

    public mutating func step(_ input: Input, of key: Key, at now: Instant, into effects: inout [Effect]) {
        switch input {
        case .place(let query, let revision, let isMobile, let pool, let idleAfter, let lead):
            let question = Question(
                query: query, lead: lead, revision: revision, isMobile: isMobile, pool: pool, idleAfter: idleAfter)
            self.place(question, key, at: now, into: &effects)
            if pool == nil { self.serveLine(at: now, into: &effects) }
        case .state(let id, let entries): self.arrived(entries, of: id, key)
        case .run(let order, let keys, let lead): self.run(order, keys, key, from: lead, at: now, into: &effects)
        case .check(let id, let number, let lead): self.check(id, number, key, from: lead, into: &effects)
        case .read(let read): self.read(read, key, at: now, into: &effects)
        case .page(let id, let page): self.answered(page, of: id, key, at: now, into: &effects)
        case .release(let id) where self.residences[key] == nil:
            self.occupancy[nil]?.line.withdraw(key, query: id)
            self.serveLine(at: now, into: &effects)
        case .release(let id):
            guard self.residences[key]?.activation == id else { return }
            self.end(key, into: &effects)
        case .started: self.started(key, at: now, into: &effects)
        case .failed(let reason): self.failed(key, because: reason, at: now, into: &effects)
        case .starved(let reason): self.starved(key, because: reason, into: &effects)
        case .finished(let end, let state): self.finished(end, state, key, at: now, into: &effects)
        case .waits(let reason):
            guard let residence = self.residences[key], let id = residence.activation else { return }
            effects.append(.tell(.waiting(id, reason: reason), key.group, to: residence.lead))
        case .gone: self.gone(key, at: now, into: &effects)
        case .ended:
            self.ended(key, at: now, into: &effects)
            self.serveLine(at: now, into: &effects)
        case .wake: self.wake(key, at: now, into: &effects)
        }
        self.noteIdleness(of: key)
    }

    mutating func noteIdleness(of key: Key) {
        guard let residence = self.residences[key] else { return }
        if residence.phase == .idle, residence.activation != nil {
            self.occupancy[residence.pool]?.idle.insert(key)
        } else {
            self.occupancy[residence.pool]?.idle.remove(key)
        }
    }

    /// What could not be started may be able to now.
    public mutating func definitionsChanged() { self.failures = [:] }

    /// Takes in nobody any more. Who has nothing to do goes at once, the others after their turn; their leaders go on elsewhere.
    public mutating func retire(into effects: inout [Effect]) {
        self.isClosed = true
        for key in self.keysInOrder where self.residences[key]?.phase == .idle { self.end(key, into: &effects) }
    }

    /// This node is being drained: mobile actors get no further turn here. The others follow their leaders.
    public mutating func drain(at now: Instant, into effects: inout [Effect]) {
        self.drainedUntil = now + Self.drainCountsFor
        for key in self.keysInOrder {
            guard let residence = self.residences[key], residence.isMobile, residence.phase == .idle,
                residence.idleSince + Self.reportKeptFor <= now
            else { continue }
            self.end(key, into: &effects)
        }
    }

    func isDraining(at now: Instant) -> Bool { now < self.drainedUntil || self.departures > 0 }

    /// Whether such an actor gets no further turn here. Handlers in pools end their turns early when the node is
    /// draining, so they must not be started again.
    func turnsAway(isMobile: Bool, isPooled: Bool, at now: Instant) -> Bool {
        isPooled ? self.isDraining(at: now) : isMobile && now < self.drainedUntil
    }

    /// All go now. Leaders are told of turns that are broken off: those messages have ended no host.
    public mutating func close(into effects: inout [Effect]) {
        self.isClosed = true
        for key in self.keysInOrder {
            if let residence = self.residences[key], residence.phase == .running,
                let order = residence.next ?? residence.order
            {
                let report = TurnReport(order.activation, number: order.number, .brokenOff)
                effects.append(.tell(.report(report), key.group, to: residence.lead))
            }
            self.end(key, into: &effects)
        }
    }

    private var keysInOrder: [Key] {
        self.residences.keys.sorted { ($0.group, $0.path) < ($1.group, $1.path) }
    }

    // MARK: Programs

    private mutating func started(_ key: Key, at now: Instant, into effects: inout [Effect]) {
        guard var residence = self.residences[key], residence.phase == .starting else { return }
        residence.phase = .idle
        residence.idleSince = now
        residence.upSince = now
        let isOutdated = residence.question.map { $0.query.revision != residence.revision } ?? false
        let question = isOutdated ? nil : residence.question.take()
        self.residences[key] = residence
        // It runs what an earlier definition says. Its successor answers the question.
        if isOutdated { return self.end(key, into: &effects) }
        guard let question else { return }
        effects.append(.tell(.placed(question.query.id, key.path, .at(self.host)), key.group, to: question.lead))
    }

    /// If the program took no message, the next start waits as after a failed one. After a turn it is free to end.
    mutating func noteExit(of key: Key, at now: Instant, into effects: inout [Effect]) {
        guard self.residences[key]?.turns == 0 else { return }
        let reason =
            "its program exited before it took a message; run the definition's command by hand, and check its "
            + "output in the node's log"
        self.failed(key, because: reason, at: now, into: &effects)
    }

    private mutating func failed(
        _ key: Key, because reason: String, at now: Instant, into effects: inout [Effect]
    ) {
        let count = (self.failures[key]?.count ?? 0) + 1
        if self.failures.count >= Self.failuresMax { self.failures = self.failures.filter { $0.value.until > now } }
        if self.failures.count < Self.failuresMax {
            let pause = self.configuration.backoff(afterFailures: count)
            self.failures[key] = Failure(reason: reason, count: count, until: now + pause)
        }
        guard let question = self.residences[key]?.question.take() else { return }
        let placed = HostFrame.placed(question.query.id, key.path, .unstartable(reason))
        effects.append(.tell(placed, key.group, to: question.lead))
    }

    /// Like an actor that meets the limit on programs, it waits, and an idle program makes room.
    private mutating func starved(_ key: Key, because reason: String, into effects: inout [Effect]) {
        if self.residences[key]?.pool == nil { self.evictIdle(of: nil, into: &effects) }
        guard let question = self.residences[key]?.question.take() else { return }
        let placed = HostFrame.placed(question.query.id, key.path, .nowhere(missing: reason))
        effects.append(.tell(placed, key.group, to: question.lead))
    }

    private mutating func gone(_ key: Key, at now: Instant, into effects: inout [Effect]) {
        self.residences[key]?.isGone = true
        guard let residence = self.residences[key], residence.phase == .idle else { return }
        if residence.activation == nil { self.noteExit(of: key, at: now, into: &effects) }
        self.end(key, into: &effects)
    }

    private mutating func ended(_ key: Key, at now: Instant, into effects: inout [Effect]) {
        guard let residence = self.residences.removeValue(forKey: key) else { return }
        self.occupancy[residence.pool]?.count -= 1
        self.occupancy[residence.pool]?.ending.remove(key)
        self.occupancy[residence.pool]?.idle.remove(key)
        guard let question = residence.question else { return }
        guard !self.isClosed else {
            let placed = HostFrame.placed(question.query.id, key.path, .nowhere(missing: "it is shutting down"))
            return effects.append(.tell(placed, key.group, to: question.lead))
        }
        if let failure = self.failures[key], failure.until > now {
            let placed = HostFrame.placed(question.query.id, key.path, .unstartable(failure.reason))
            return effects.append(.tell(placed, key.group, to: question.lead))
        }
        self.begin(question, key, at: now, into: &effects)
    }

    // MARK: Time

    /// When something is to be done about a program that nothing happens with.
    func due(_ key: Key) -> Instant? { self.residences[key].flatMap(Self.due) }

    /// Those that need a `wake`.
    func keysDue(at now: Instant) -> [Key] {
        self.residences.compactMap { Self.due($0.value) ?? .distantFuture <= now ? $0.key : nil }
    }

    private static func due(_ residence: Residence) -> Instant? {
        if residence.phase == .running { return residence.reads.map { $0.since + Self.readWaitMax } }
        guard residence.phase == .idle else { return nil }
        return residence.idleSince + (residence.activation == nil ? Self.unusedAfter : residence.forgottenAfter)
    }

    private mutating func wake(_ key: Key, at now: Instant, into effects: inout [Effect]) {
        guard let due = self.due(key), due <= now else { return }
        guard self.residences[key]?.phase == .idle else { return self.discardTurn(of: key, into: &effects) }
        self.end(key, into: &effects)
    }

    /// It took a message: whatever becomes of it now, it can be started.
    mutating func worked(_ key: Key) { self.failures[key] = nil }

    func failureCount(of key: Key) -> Int { self.failures[key]?.count ?? 0 }
}
