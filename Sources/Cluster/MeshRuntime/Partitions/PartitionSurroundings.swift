internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft
internal import Metrics
internal import Synchronization

/// What the services of a node's shards reach of each other and of the node; it is complete once the node is put together.
final class PartitionSurroundings: Sendable {
    typealias Driver = ShardDriver<PartitionLead>

    /// One shard and what stands around it.
    struct Lane: Sendable {
        var driver: Driver
        var service: PartitionService
    }

    /// Does not change, so every message finds its way without a lock.
    private final class Connections: Sendable {
        let lanes: [Lane]
        let hosting: Hosting

        init(lanes: [Lane], hosting: Hosting) {
            self.lanes = lanes
            self.hosting = hosting
        }
    }

    /// Which messages the leaders here refuse, and why.
    struct Refusal: Sendable {
        var error: MeshError
        /// The lowest that is refused.
        var demand: MessageDemand
        var evenEphemeral: Bool
    }

    private struct Parts: Sendable {
        var refusal: Refusal?
        /// Who shall lead groups that are being handed over here, until the end of that is known.
        var heirs: [GroupID: ReplicaID] = [:]
        /// Groups that declined a handover, and when they may be asked again: each try pauses their turns.
        var declinedUntil: [GroupID: Instant] = [:]
        var isStopping = false
        /// A handler may answer a whole backlog with errors.
        var errorLog = RateLimit(pause: .milliseconds(100), burst: 100)
        /// What operators want of leads here, until it is answered.
        var operations: [UInt64: @Sendable (PartitionAnswer) -> Void] = [:]
        var lastOperation = PartitionSurroundings.operation
        /// Groups that nobody took when this node was to stop: how often, and since when.
        var untaken: [GroupID: (tries: Int, since: Instant)] = [:]
        var leaderless: LeaderlessPartitions
    }

    /// For turns that are under way when leadership is to go to another. A longer turn postpones the handover, unless
    /// that is urgent; then the turn begins anew at the next leader.
    private static let handoverGrace = Duration.milliseconds(100)
    private static let declinePause = Duration.seconds(1)
    private static let offersMax = 3
    private static let offerPause = Duration.milliseconds(200)
    private static let operationsMax = 1_024
    /// Numbers of operations count up from here: routers never get so far.
    private static let operation: UInt64 = 1 << 63
    /// Numbers of commands that hand over, with the group in the low bits; all others are counted up from 1.
    private static let handover: UInt64 = 1 << 60

    let watchers = StateWatchers()
    let publisher: EventPublisher
    let evictor: ActivationEvictor
    private let connections = SetOnce<Connections>()
    private let forwarded = Counter(label: "meshnode_messages_forwarded_total")
    private let isRefusing = Atomic(false)
    private let parts: Mutex<Parts>
    private let network: any PeerNetwork
    private let kinds: RegisteredKinds
    private let clock: @Sendable () -> Moment
    /// To an API of this node.
    let answer: @Sendable (UInt64, Answer) -> Void
    /// Takes an event of a committed turn.
    let notify: @Sendable ([UInt8]) -> Void
    /// A command to a group is done.
    private let commandDone: @Sendable (UInt64, GroupCommandResult) -> Void
    private let logger: Logger

    init(
        network: any PeerNetwork, kinds: RegisteredKinds, evictor: ActivationEvictor, logger: Logger,
        clock: @escaping @Sendable () -> Moment,
        answer: @escaping @Sendable (UInt64, Answer) -> Void, notify: @escaping @Sendable ([UInt8]) -> Void,
        done: @escaping @Sendable (UInt64, GroupCommandResult) -> Void
    ) {
        self.network = network
        self.kinds = kinds
        self.evictor = evictor
        self.logger = logger
        self.clock = clock
        self.answer = answer
        self.notify = notify
        self.publisher = EventPublisher(notify: notify)
        self.commandDone = done
        self.parts = Mutex(Parts(leaderless: LeaderlessPartitions(startedAt: clock().now)))
    }

    func connect(_ lanes: [Lane], hosting: Hosting) {
        self.connections.set(Connections(lanes: lanes, hosting: hosting))
    }

    func refuse(_ refusal: Refusal?) {
        self.parts.withLock { $0.refusal = refusal }
        self.isRefusing.store(refusal != nil, ordering: .releasing)
    }

    var lanes: [Lane] { self.connections.value?.lanes ?? [] }
    var hosting: Hosting? { self.connections.value?.hosting }

    /// A partition belongs to the same shard for as long as the process lives.
    func lane(of partition: Partition) -> Lane? {
        self.connections.value.map { $0.lanes[Int(partition.index) % $0.lanes.count] }
    }

    func service(of partition: Partition) -> PartitionService? { self.lane(of: partition)?.service }

    /// What this node takes no more of is refused by who leads here: that knows what it has taken already.
    private func judged(_ request: PartitionRequest) -> PartitionRequest {
        guard self.isRefusing.load(ordering: .acquiring), case .message(let message) = request,
            let refusal = self.parts.withLock({ $0.refusal }),
            // The turn of a system actor stores data, however its message has come.
            message.delivery == .durable || refusal.evenEphemeral
                || self.kinds.installed.kind(at: message.letter.path) != nil,
            self.kinds.demand(of: message.letter) >= refusal.demand
        else { return request }
        return .refused(message, refusal.error)
    }

    /// Why this node stores nothing new, such as a lack of disk space.
    var refusalOfNewWork: MeshError? {
        self.parts.withLock { $0.refusal }.flatMap { MessageDemand.newWork >= $0.demand ? $0.error : nil }
    }

    /// False if it was not taken.
    func submit(_ request: PartitionRequest, to partition: Partition, from source: RequestSource = .other) -> Bool {
        guard let lane = self.lane(of: partition) else { return false }
        let offer = lane.driver.submit(self.judged(request), to: FirstGroups.group(of: partition), from: source)
        return if case .taken = offer { true } else { false }
    }

    func submitToAll(_ request: PartitionRequest) {
        for lane in self.lanes {
            for group in lane.driver.inspect({ $0.groups }) { lane.driver.submit(.request(group, request)) }
        }
    }

    func send(_ frame: PartitionFrame, number: UInt64, to node: NodeID) -> Bool {
        self.network.send([self.encode(frame, number: number)], to: node) == .queued
    }

    /// Also counts a message as forwarded.
    func encode(_ frame: PartitionFrame, number: UInt64) -> PeerFrame {
        if case .message = frame { self.forwarded.increment() }
        return PeerFrame(kind: .partition, correlation: number, body: frame.encoded(at: self.clock().wall))
    }

    func makeBatch() -> FrameBatch { FrameBatch(over: self.network) }

    /// As planned: turns under way come to their end, and others begin at the heir.
    func handOver(_ group: GroupID, to heir: ReplicaID) {
        guard let partition = FirstGroups.partition(of: group), let lane = self.lane(of: partition) else { return }
        let now = self.clock().now
        let isUrgent = self.isRefusing.load(ordering: .acquiring) || self.hosting?.hosted.isDraining == true
        let isNew = self.parts.withLock { parts in
            guard isUrgent || parts.declinedUntil[group] ?? now <= now else { return false }
            return parts.heirs.updateValue(heir, forKey: group) == nil
        }
        guard isNew else { return }
        let end = now + Self.handoverGrace
        lane.driver.submit(.request(group, isUrgent ? .drain(by: end) : .drainIfIdle(by: end)))
    }

    /// The lead keeps its partition for a long turn. The meta group's leader asks again later.
    func declined(_ group: GroupID) {
        let until = self.clock().now + Self.declinePause
        self.parts.withLock { parts in
            parts.heirs[group] = nil
            parts.declinedUntil[group] = until
        }
    }

    /// The node is about to stop: what is handed over is not taken back if nobody takes it.
    func stopHandingBack() { self.parts.withLock { $0.isStopping = true } }

    /// Its turns are over: somebody else may lead.
    func drained(_ group: GroupID) {
        guard let partition = FirstGroups.partition(of: group), let lane = self.lane(of: partition) else { return }
        let heir = self.parts.withLock { $0.heirs[group] }
        lane.driver.submit(.command(Self.handover | UInt64(group.number), group, .transfer(to: heir)))
    }

    /// Nobody took it: turns go on here, unless the node stops; then it is tried again.
    private func notHandedOver(_ group: GroupID, because reason: Raft.Rejection) {
        if case .notLeader = reason { return }
        guard let partition = FirstGroups.partition(of: group) else { return }
        let now = self.clock().now
        let isStopping = self.parts.withLock { parts in
            if parts.isStopping { parts.untaken[group] = ((parts.untaken[group]?.tries ?? 0) + 1, now) }
            return parts.isStopping
        }
        if !isStopping { _ = self.submit(.resume, to: partition) }
    }

    /// Offers once more, after a pause, what nobody took. Returns which groups were offered in vain often enough: their
    /// other voters are dead, or too far behind.
    func offerAgain() -> Set<GroupID> {
        let now = self.clock().now
        let (again, hopeless) = self.parts.withLock { parts in
            let again = parts.untaken.filter {
                $0.value.tries < Self.offersMax && $0.value.since + Self.offerPause <= now
            }.map(\.key)
            for group in again { parts.untaken[group]?.since = .distantFuture }
            return (again, Set(parts.untaken.filter { $0.value.tries >= Self.offersMax }.keys))
        }
        for group in again { self.drained(group) }
        return hopeless
    }

    /// An operator's command for the lead of a partition here; `done` is called once, unless this node stops.
    func operate(
        in partition: Partition, request: (Requester) -> PartitionRequest,
        done: @escaping @Sendable (PartitionAnswer) -> Void
    ) {
        let full = MeshError(
            .overloaded, "too many administrative requests are in progress on this node", retryAfter: .seconds(1))
        let number = self.parts.withLock { parts -> UInt64? in
            guard parts.operations.count < Self.operationsMax else { return nil }
            parts.lastOperation += 1
            parts.operations[parts.lastOperation] = done
            return parts.lastOperation
        }
        guard let number else { return done(.refused(full)) }
        let requester = Requester(node: nil, number: number)
        if !self.submit(request(requester), to: partition) { _ = self.operated(number, .refused(full)) }
    }

    /// False: the number is that of something else.
    func operated(_ number: UInt64, _ answer: PartitionAnswer) -> Bool {
        guard number > Self.operation else { return false }
        self.parts.withLock { $0.operations.removeValue(forKey: number) }?(answer)
        return true
    }

    func note(_ note: LeadNote, of group: GroupID) {
        guard let partition = FirstGroups.partition(of: group) else { return }
        switch note {
        case .changed(let path): self.watchers.fire(path)
        case .emitted(let path, let batch): self.publisher.announce(batch, of: path, in: partition)
        case .lifeEnded(let path): self.publisher.lifeEnded(at: path, in: partition)
        case .retried(let path, let id, let attempts, let reason):
            self.logger.warning(
                "a turn failed; its message is tried again",
                metadata: ["path": "\(path)", "message_id": "\(id)", "attempt": "\(attempts)", "reason": "\(reason)"])
        case .unheardError(let path, let id, let reason, let isDeadLetter):
            let now = self.clock().now
            guard self.parts.withLock({ $0.errorLog.allows(at: now) }) else { return }
            let fate = isDeadLetter ? "; its message is a dead letter now" : ""
            self.logger.warning(
                "an actor answered with an error, and no sender waits for it\(fate)",
                metadata: ["path": "\(path)", "message_id": "\(id)", "reason": "\(reason)"])
        case .deadLetter(let path, let id, let reason):
            self.logger.error(
                "a message failed too often; it is a dead letter now",
                metadata: ["path": "\(path)", "message_id": "\(id)", "reason": "\(reason)"])
        }
    }

    var leaderless: LeaderlessPartitions { self.parts.withLock { $0.leaderless } }

    /// There are many elections: with --log-level debug they tell how long a partition stood still.
    func note(_ partition: Partition, leader: NodeID?, in term: Term) {
        self.publisher.leadershipChanged(of: partition)
        let now = self.clock().now
        self.parts.withLock { $0.leaderless.note(partition, hasLeader: leader != nil, at: now) }
        self.logger.debug(
            leader == nil ? "a partition has no leader" : "a partition has a leader",
            metadata: [
                "partition": "\(partition.index)", "term": "\(term)", "leader": "\(leader.map { "\($0)" } ?? "nobody")",
            ])
    }

    func done(_ id: UInt64, _ result: GroupCommandResult) {
        if id & Self.handover != 0 {
            let group = GroupID(UInt32(truncatingIfNeeded: id))
            self.parts.withLock { $0.heirs[group] = nil }
            if case .rejected(let reason) = result { self.notHandedOver(group, because: reason) }
        } else if id != 0 {
            self.commandDone(id, result)
        }
    }
}
