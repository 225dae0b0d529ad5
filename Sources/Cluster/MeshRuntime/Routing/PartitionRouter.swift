internal import MeshAPI
public import MeshCore
public import MeshMailboxes

/// Brings requests of this node's clients to the leaders of their partitions, and the answers back.
///
/// It tries again for as long as the client waits, and never so that a message could take effect twice: what may have
/// reached a log is sent again only under the same place in a session, or under its idempotency key. There is one router for
/// each shard, which its driver steps.
public struct PartitionRouter {
    /// What a client wants. An object, since it goes through several hands.
    public final class Request: Sendable {
        /// The client's, and different from all others.
        public let number: UInt64
        public let partition: Partition
        public let letter: Letter
        public let delivery: MessageRequest.Delivery
        public let deadline: Instant
        /// Its turn changes nothing, so that it may run twice, and leaves nothing in the log.
        public let isRead: Bool
        /// It calls a read-only method, which the leader may know as a writing one.
        public let isMethodRead: Bool

        public init(
            number: UInt64, partition: Partition, letter: Letter, delivery: MessageRequest.Delivery, deadline: Instant,
            isRead: Bool = false, isMethodRead: Bool = false
        ) {
            self.isRead = isRead
            self.isMethodRead = isMethodRead
            self.number = number
            self.partition = partition
            self.letter = letter
            self.delivery = delivery
            self.deadline = deadline
        }
    }

    public enum Input: Sendable {
        case request(Request)
        /// The client does not wait any more.
        case cancel(UInt64)
        /// An answer from this router's own shard or from another node.
        case answer(UInt64, PartitionAnswer, from: NodeID)
        /// It did not even leave.
        case unsent(UInt64)
        case disconnected(NodeID)
        /// Whom the replica here follows.
        case leader(Partition, NodeID?)
        case members([NodeID])
        /// A request to forward for another node, which cannot reach the leader that this node named.
        case relay(PartitionFrame, UInt64, from: NodeID)
        /// An outbox delivery from a leader on this node to the leader of another partition.
        case deliver(OutboxDelivery, to: Partition, isUnheard: Bool)
        /// What another node said to a delivery, and whom it takes for the leader if it is not that itself.
        case deliveryAnswer(DeliveryAnswer, leader: NodeID?, from: NodeID)
        case wake
    }

    public enum Effect: Sendable {
        /// To the own shard.
        case submit(PartitionRequest, Partition)
        case send(PartitionFrame, number: UInt64, to: NodeID)
        /// The client's message is committed; its outcome follows, if that was asked for.
        case accepted(UInt64, MessageID)
        case ended(UInt64, MessageID, Outcome)
        /// It has ended with the reply of a method.
        case replied(UInt64, MessageID, [UInt8], at: EventPosition)
    }

    /// One sending of something to one node.
    struct Try {
        enum Purpose {
            case message(Pending)
            case session(Partition)
            case relay(Relay)
        }

        var purpose: Purpose
        var node: NodeID
        var begun: Instant
        /// The node only passes it on, so what it says and does not say is not about the node.
        var isRelayed = false
    }

    /// A request until its end. An object, since it changes several times, and is larger than what changes.
    final class Pending {
        let request: Request
        /// The request's letter, as the next try carries it.
        var letter: Letter
        /// Where it stands in a session, once it was sent.
        var place: Enqueue.Request?
        /// The session waits for what becomes of it.
        var holdsSlot = false
        /// There was no session to be had: a second try could be a second message.
        var goesWithout = false
        /// The latest try, if it is not over.
        var current: UInt64?
        /// Those before it that may still be answered.
        var earlier: [UInt64] = []
        /// A try may have reached a log, and nobody has said what became of it.
        var isUnknown = false
        var isAccepted = false
        var pausedUntil: Instant?
        /// Since a leader was last heard of.
        var pauses = 0
        /// Who was asked last.
        var asked: NodeID?
        /// Who shall pass on the next try to a leader that is not heard here.
        var relay: NodeID?
        /// Answers "elsewhere" in a row.
        var hops = 0
        var timeouts = 0

        init(_ request: Request) {
            self.request = request
            self.letter = request.letter
            self.letter.markWithheldSlot()
        }

        var number: UInt64 { self.request.number }
        var id: MessageID { self.letter.envelope.message.id }
        var path: ActorPath { self.request.letter.path }
        var wantsOutcome: Bool { self.request.letter.envelope.kind == .ask }
        var needsSession: Bool {
            self.request.delivery == .durable && self.request.letter.envelope.message.idempotency == nil
                && !self.request.isRead
        }
        /// The state would know a second try for what it is, or would not change by it.
        var isRepeatable: Bool {
            self.place != nil || self.request.letter.envelope.message.idempotency != nil || self.request.isRead
        }
        /// A try of it may have ended a leader: it has to be committed before it may run again.
        var isRetry: Bool { self.isUnknown && !self.request.isRead }

        /// Another try is to follow. The answer to this one counts if it comes.
        func leaveTry() {
            if let current = self.current.take() { self.earlier.append(current) }
        }
    }

    /// What is known of a partition, and who wants something of it.
    final class Destination {
        var leader: NodeID?
        /// The replica here has just lost its leader: most likely it hears of the next one before anybody else could be asked.
        var electsUntil = Instant(nanoseconds: 0)
        var search = LeaderSearch()
        var slots = SessionSlots()
        /// When sessions that could not be opened are tried again.
        var reopensAt: Instant?
        /// In no order, and with some that have ended.
        fileprivate(set) var requests: [UInt64] = []
        fileprivate(set) var open = 0
        /// Who got the latest delivery of each partition here.
        fileprivate var receivers: [Partition: NodeID] = [:]
    }

    enum Wake: Sendable {
        case deadline(UInt64)
        case pause(UInt64)
        case timeout(UInt64)
        case session(Partition)
        case relay(UInt64)
    }

    /// The leader knows best why there is no answer by the deadline: it is told first.
    static let grace = Duration.milliseconds(100)
    /// Before somebody is asked again who did not know, or could not.
    static let pause = Duration.milliseconds(50)
    /// So often; then twice as long each time, up to 16 times.
    static let shortPauses = 20
    static let doublingsMax = 4
    static let hopsMax = 3
    /// Not a word of a try for so long: ask whether somebody else leads. Doubled with each.
    static let waitLimit = Duration.seconds(2)
    static let timeoutsMax = 6
    /// Whoever said nothing at all is not asked for the leader, and not taken for it on hearsay, for so long; doubled with each
    /// time until it is heard again.
    static let silence = Duration.seconds(4)
    private static let silencesMax = 4

    let local: NodeID
    var members: [NodeID] = []
    var random: RandomSource
    private var lastTry: UInt64
    /// The step between attempt numbers, equal to the number of routers on this node.
    /// An answer's number therefore identifies the router that it belongs to.
    private let stride: UInt64

    private(set) var destinations: [Partition: Destination] = [:]
    private var pending: [UInt64: Pending] = [:]
    var tries: [UInt64: Try] = [:]
    var heardAt: [NodeID: Instant] = [:]
    var silentUntil: [NodeID: Instant] = [:]
    private var silences: [NodeID: Int] = [:]
    /// Also those whose stream broke: others are asked before them.
    var avoidedUntil: [NodeID: Instant] = [:]
    var relayCount = 0
    var wakes = DeadlineQueue<Wake>()

    /// - Parameter seed: numbers of tries begin at a random place, so that an answer to an earlier life meets nobody.
    public init(local: NodeID, index: Int, of count: Int, seed: UInt64) {
        self.local = local
        self.random = RandomSource(seed: seed)
        self.stride = UInt64(count)
        self.lastTry = (self.random.next() >> 16) * UInt64(count) + UInt64(index)
    }

    /// Which of `count` routers numbered a try so.
    public static func index(of number: UInt64, count: Int) -> Int { Int(number % UInt64(count)) }

    public var nextWake: Instant {
        // Only so that the router is not copied for it, with each message.
        mutating get { self.wakes.nextDue ?? .distantFuture }
    }
    /// Requests without an answer.
    public var count: Int { self.pending.count }
    public func leader(of partition: Partition) -> NodeID? { self.destinations[partition]?.leader }

    mutating func destination(_ partition: Partition) -> Destination {
        if let known = self.destinations[partition] { return known }
        let destination = Destination()
        self.destinations[partition] = destination
        return destination
    }

    func request(_ number: UInt64) -> Pending? { self.pending[number] }

    public mutating func step(_ input: Input, at moment: Moment, into effects: inout [Effect]) {
        switch input {
        case .request(let request): self.begin(request, at: moment, into: &effects)
        case .cancel(let number):
            if let pending = self.pending[number] { self.remove(pending, at: moment, into: &effects) }
        case .answer(let number, let answer, let node):
            self.answered(number, answer, from: node, at: moment, into: &effects)
        case .unsent(let number): self.unsent(number, at: moment, into: &effects)
        case .disconnected(let node): self.disconnected(node, at: moment, into: &effects)
        case .leader(let partition, let node): self.replicaFollows(node, in: partition, at: moment, into: &effects)
        case .members(let members):
            self.members = members
            self.heardAt = self.heardAt.filter { members.contains($0.key) }
            self.silentUntil = self.silentUntil.filter { members.contains($0.key) }
            self.silences = self.silences.filter { members.contains($0.key) }
            self.avoidedUntil = self.avoidedUntil.filter { members.contains($0.key) }
        case .relay(let frame, let number, let node):
            self.relay(frame, number, from: node, at: moment, into: &effects)
        case .deliver(let delivery, let destination, let isUnheard):
            self.deliver(delivery, to: destination, isUnheard: isUnheard, at: moment.now, into: &effects)
        case .deliveryAnswer(let answer, let leader, let node):
            self.delivered(answer, leader: leader, by: node, at: moment, into: &effects)
        case .wake: self.wake(at: moment, into: &effects)
        }
    }

    // MARK: Requests

    private mutating func begin(_ request: Request, at moment: Moment, into effects: inout [Effect]) {
        let pending = Pending(request)
        self.pending[request.number] = pending
        self.add(request.number, to: self.destination(request.partition))
        self.note(.deadline(request.number), due: request.deadline + Self.grace)
        self.advance(pending, at: moment, into: &effects)
    }

    private func add(_ number: UInt64, to destination: Destination) {
        // What earlier requests did not find may be there since long.
        if destination.open == 0 { destination.search.end() }
        destination.requests.append(number)
        destination.open += 1
        guard destination.requests.count > 64 + 2 * destination.open else { return }
        // Not `self`, which would be copied for the closure.
        let pending = self.pending
        destination.requests.removeAll { pending[$0] == nil }
    }

    mutating func forget(_ pending: Pending) {
        self.pending[pending.number] = nil
        self.destination(pending.request.partition).open -= 1
    }

    /// Sends a request that is not under way, or lines it up for a session.
    mutating func advance(_ pending: Pending, at moment: Moment, into effects: inout [Effect]) {
        guard pending.current == nil else { return }
        pending.pausedUntil = nil
        let partition = pending.request.partition
        if pending.needsSession, pending.place == nil, !pending.goesWithout {
            let destination = self.destination(partition)
            guard let slot = destination.slots.take() else {
                destination.slots.wait(pending.number)
                return self.openSessions(with: partition, at: moment, into: &effects)
            }
            pending.place = Enqueue.Request(session: slot.session, number: slot.next)
            pending.holdsSlot = true
        }
        let relay = pending.relay
        let node = relay ?? self.target(of: partition, after: pending.asked, at: moment.now)
        let id = self.begin(
            .message(pending), at: node, isRelayed: relay != nil, timeouts: pending.timeouts, at: moment)
        pending.asked = node
        pending.relay = nil
        pending.current = id
        let waitLimit = pending.request.deadline - moment.now
        if node == self.local {
            effects.append(
                .submit(
                    .message(
                        MessageRequest(
                            requester: Requester(node: nil, number: id), letter: pending.letter,
                            session: pending.place, delivery: pending.request.delivery, isRetry: pending.isRetry,
                            isSentAsRead: pending.request.isMethodRead, waitLimit: waitLimit)), partition))
        } else {
            let ask = PartitionFrame.Ask(
                pending.letter, session: pending.place, delivery: pending.request.delivery,
                isRetry: pending.isRetry, isSentAsRead: pending.request.isMethodRead, waitLimit: waitLimit)
            let frame = PartitionFrame.message(ask, partition)
            effects.append(.send(relay == nil ? frame : .relay(frame), number: id, to: node))
        }
    }

    mutating func begin(
        _ purpose: Try.Purpose, at node: NodeID, isRelayed: Bool = false, timeouts: Int, at moment: Moment
    ) -> UInt64 {
        self.lastTry &+= self.stride
        self.tries[self.lastTry] = Try(purpose: purpose, node: node, begun: moment.now, isRelayed: isRelayed)
        if node != self.local {
            let waitLimit = Self.waitLimit * (1 << min(timeouts, Self.timeoutsMax))
            self.note(.timeout(self.lastTry), due: moment.now + waitLimit)
        }
        return self.lastTry
    }

    mutating func note(_ wake: Wake, due: Instant) {
        self.wakes.add(wake, due: due)
        // Most requests end long before; now and then only what still matters is kept.
        guard self.wakes.count > 4_096 + 8 * self.pending.count else { return }
        var wakes = self.wakes
        wakes.keep { self.matters($0) }
        self.wakes = wakes
    }

    func matters(_ wake: Wake) -> Bool {
        switch wake {
        case .deadline(let number): self.pending[number] != nil
        case .pause(let number): self.pending[number]?.pausedUntil != nil
        case .timeout(let attempt), .relay(let attempt): self.tries[attempt] != nil
        case .session(let partition): self.destinations[partition]?.reopensAt != nil
        }
    }

    // MARK: Leaders

    /// The leader, or somebody who may know it: this node, which has a replica of many, and anybody else, in turn.
    mutating func target(of partition: Partition, after asked: NodeID?, at now: Instant) -> NodeID {
        if let leader = self.leader(of: partition) { return leader }
        guard asked == self.local, self.hasOthers else { return self.local }
        let local = self.local
        let avoidedUntil = self.avoidedUntil
        var able = self.members
        able.removeAll { $0 == local || avoidedUntil[$0].map { now < $0 } ?? false }
        if able.isEmpty { able = self.members.filter { $0 != local } }
        return able[Int(self.random.next() % UInt64(able.count))]
    }

    var hasOthers: Bool { self.members.contains { $0 != self.local } }

    func isSilent(_ node: NodeID, at now: Instant) -> Bool { self.silentUntil[node].map { now < $0 } ?? false }

    mutating func fellSilent(_ node: NodeID, at now: Instant) {
        guard !self.isSilent(node, at: now) else { return }
        let times = self.silences[node, default: 0]
        self.silences[node] = times + 1
        self.silentUntil[node] = now + Self.silence * (1 << min(times, Self.silencesMax))
        self.avoidedUntil[node] = now + Self.silence
    }

    mutating func heard(_ node: NodeID) {
        self.silentUntil[node] = nil
        self.silences[node] = nil
        self.avoidedUntil[node] = nil
    }

    /// Also if others have named that leader before: whoever was sent away by then waits for this.
    private mutating func replicaFollows(
        _ node: NodeID?, in partition: Partition, at moment: Moment, into effects: inout [Effect]
    ) {
        let destination = self.destination(partition)
        destination.leader = node
        destination.electsUntil = node == nil ? moment.now + Self.pause : Instant(nanoseconds: 0)
        if let node { self.turn(to: node, in: partition, at: moment, into: &effects) }
    }

    private mutating func learn(
        _ partition: Partition, _ node: NodeID?, at moment: Moment, into effects: inout [Effect]
    ) {
        let destination = self.destination(partition)
        guard destination.leader != node else { return }
        destination.leader = node
        if let node { self.turn(to: node, in: partition, at: moment, into: &effects) }
    }

    /// Whatever is not under way there goes there now.
    private mutating func turn(
        to node: NodeID, in partition: Partition, at moment: Moment, into effects: inout [Effect]
    ) {
        let destination = self.destination(partition)
        destination.search.end()
        // Whoever says so hears it.
        self.heard(node)
        for number in destination.requests.sorted() {
            guard let pending = self.pending[number] else { continue }
            if let current = pending.current {
                guard let attempt = self.tries[current], attempt.node != node else { continue }
                // Whoever has it leads no longer. Its answer may come all the same, and counts.
                pending.isUnknown = true
                guard pending.isRepeatable else { continue }
            }
            let mayGoOn = pending.current != nil || pending.pausedUntil != nil
            pending.leaveTry()
            pending.hops = 0
            pending.pauses = 0
            if mayGoOn { self.advance(pending, at: moment, into: &effects) }
        }
        self.abandonOpenings(with: partition, exceptAt: node)
        self.openSessions(with: partition, at: moment, into: &effects)
    }

    private mutating func deliver(
        _ delivery: OutboxDelivery, to destination: Partition, isUnheard: Bool, at now: Instant,
        into effects: inout [Effect]
    ) {
        let source = UInt64(delivery.delivery.source.index)
        let known = self.destination(destination)
        // Forget a leader that did not answer. If a stale hint named a dead leader, nothing else would correct it.
        if isUnheard, let last = known.receivers[delivery.delivery.source], last == known.leader, last != self.local {
            known.leader = nil
        }
        // A replica here that knew the leader would have said so: anybody else, another one each time.
        let node = self.target(of: destination, after: self.local, at: now)
        known.receivers[delivery.delivery.source] = node
        guard node != self.local else {
            let route = Requester(node: nil, number: source)
            return effects.append(.submit(.delivery(delivery, from: route), destination))
        }
        // What is lost its leader delivers again.
        effects.append(.send(.delivery(delivery, destination), number: source, to: node))
    }

    /// Only a leader takes deliveries, or says that they are old.
    private mutating func delivered(
        _ answer: DeliveryAnswer, leader: NodeID?, by node: NodeID, at moment: Moment, into effects: inout [Effect]
    ) {
        let known = self.leader(of: answer.destination)
        // Its own replica told this node that it leads, and would tell when it does no longer.
        guard known != self.local else { return }
        // Others that take this node for the leader are late, and nobody would put it right: deliveries to the own replica are not
        // answered by way of here.
        let leader = leader == self.local ? nil : leader
        switch answer.verdict {
        case .expects, .staleStream: self.learn(answer.destination, node, at: moment, into: &effects)
        case .later where leader != nil || known == node:
            self.learn(answer.destination, leader, at: moment, into: &effects)
        case .later: break
        }
    }
}
