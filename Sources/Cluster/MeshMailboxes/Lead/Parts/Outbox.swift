internal import MeshCore
internal import MeshRaft

/// Delivers the messages that a partition's actors have sent to other partitions, and pauses their senders.
///
/// Applying a turn numbers its messages, and the destination drops the numbers that it already has. A full mailbox never
/// fails a delivery, since one actor could then stop all others. Its senders get no turns instead.
struct Outbox: Sendable {
    enum Input: Sendable {
        /// The term has begun, and the state may have messages from earlier ones.
        case began
        /// A turn was applied. The numbers are those of its messages to other partitions.
        case sent(Turn, [OutboxNumber])
        /// Another command has stored messages, whose bodies must be read from the disk.
        case stored([OutboxNumber])
        case read(Read, [StorageEntry])
        case answered(DeliveryAnswer)
        /// The state has dropped the messages that the destination has.
        case acknowledged(OutboxAck)
        case wake
    }

    enum Effect: Sendable {
        case read(Read, StateRead)
        case deliver(OutboxDelivery, to: Partition, isUnheard: Bool)
        case acknowledge(OutboxAck)
        /// The actor may have turns again.
        case resume(ActorPath)
    }

    /// Names a read. Its flow may have ended, and another may have begun, before the answer comes.
    struct Read: Sendable {
        fileprivate var destination: Partition
        fileprivate var number: UInt64
    }

    /// The reasons for which an actor gets no turns.
    private struct HeldSender: Sendable {
        /// The full mailboxes in other partitions, each with its fill level in percent. The leader polls them.
        var remote: [ActorPath: Int] = [:]
        /// The full mailboxes in this partition. The partition's state shows when they have room again.
        var local: Set<ActorPath> = []
        /// Partitions for which too many messages wait.
        var partitions: Set<Partition> = []

        var isEmpty: Bool { self.remote.isEmpty && self.local.isEmpty && self.partitions.isEmpty }
    }

    /// An actor whose own mailbox is full may fill its destinations by so many percent more than its own.
    private static let fillLead = 50

    private let partition: Partition
    private let limits: LeadLimits
    private var flows: [Partition: OutboxFlow] = [:]
    private var senders: [ActorPath: HeldSender] = [:]
    /// When to look again at the local mailboxes that hold a sender back.
    private var rechecks = DeadlineQueue<ActorPath>()
    private var readCount: UInt64 = 0

    init(of partition: Partition, limits: LeadLimits) {
        self.partition = partition
        self.limits = limits
    }

    mutating func step(_ input: Input, over gauge: MailboxGauge, at now: Instant, into effects: inout [Effect]) {
        switch input {
        case .began: self.start(gauge.state.waitingOutboxes, over: gauge.state, at: now, into: &effects)
        case .sent(let turn, let numbers): self.sent(turn, numbers, over: gauge, at: now, into: &effects)
        case .stored(let numbers):
            self.start(Set(numbers.map(\.destination)).sorted(), over: gauge.state, at: now, into: &effects)
        case .read(let read, let entries): self.refill(read, entries, over: gauge.state, at: now, into: &effects)
        case .answered(let answer): self.answered(answer, over: gauge, at: now, into: &effects)
        case .acknowledged(let ack): self.acknowledged(ack, over: gauge, at: now, into: &effects)
        case .wake: self.wake(over: gauge, at: now, into: &effects)
        }
    }

    /// The log has refused an acknowledgement. The next wake proposes it again.
    mutating func notAcknowledged(_ ack: OutboxAck) {
        self.flows[ack.destination]?.isAcknowledging = false
        self.flows[ack.destination]?.pausedUntil = Instant(nanoseconds: 0)
        guard self.flows[ack.destination]?.unacknowledged == nil else { return }
        self.flows[ack.destination]?.unacknowledged = OutboxFlow.Acknowledgement(
            through: ack.through, bytesThrough: ack.bytesThrough)
    }

    var isIdle: Bool { self.flows.isEmpty && self.rechecks.nextDue == nil }

    var nextWake: Instant {
        var soonest = self.rechecks.nextDue ?? .distantFuture
        for flow in self.flows.values { soonest.lower(to: flow.nextWake) }
        return soonest
    }

    /// Whether the actor has sent to a full mailbox, or to a partition with a backlog.
    func watches(_ sender: ActorPath) -> Bool { self.senders[sender] != nil }

    /// A sender to a full mailbox gets no turns, unless its own mailbox is about as full. Every cycle of full mailboxes
    /// has such an actor, so no cycle waits for ever and no chain grows without end. A partition's backlog holds back all
    /// its senders, because it drains without any turn.
    func holdsBack(_ sender: ActorPath, by gauge: MailboxGauge) -> Bool {
        guard let held = self.senders[sender] else { return false }
        let own = gauge.fill(of: sender)
        guard held.partitions.isEmpty, own >= 100 else { return true }
        let limit = own + Self.fillLead
        return held.remote.values.contains { $0 > limit } || held.local.contains { gauge.fill(of: $0) > limit }
    }

    /// What a sender waits for, if it is held back.
    func reason(forHolding sender: ActorPath) -> String? {
        guard let held = self.senders[sender] else { return nil }
        if let full = (Array(held.remote.keys) + held.local).min() {
            return "it has sent to \(full), and waits for room in that full mailbox"
        }
        return held.partitions.min().map { "it waits until \($0) has taken the messages that were sent there" }
    }

    // MARK: Deliveries

    private mutating func sent(
        _ turn: Turn, _ numbers: [OutboxNumber], over gauge: MailboxGauge, at now: Instant, into effects: inout [Effect]
    ) {
        let remote = turn.outbox.filter { $0.destination != self.partition }
        precondition(
            remote.count == numbers.count, "\(numbers.count) numbers for \(remote.count) letters of \(turn.path)")
        let room = self.limits.deliveryBytesMax * 2
        for (letter, number) in zip(remote, numbers) {
            self.ensureFlow(to: number.destination, over: gauge.state)
            let numbered = OutboxFlow.Numbered(number.number, letter.letter, bytesThrough: number.bytesThrough)
            self.flows[number.destination]?.append(numbered, bytesMax: room)
        }
        for destination in Set(numbers.map(\.destination)).sorted() {
            if let stream = gauge.state.outbox(to: destination), stream.count > UInt64(self.limits.outboxMax) {
                self.flows[destination]?.heldByBacklog.insert(turn.path)
                self.senders[turn.path, default: HeldSender()].partitions.insert(destination)
            }
            self.advance(to: destination, over: gauge.state, at: now, into: &effects)
        }
        for letter in turn.outbox where letter.destination == self.partition && letter.letter.path != turn.path {
            guard gauge.isFull(for: letter.letter) else { continue }
            let isWatched = self.senders[turn.path]?.local.isEmpty == false
            self.senders[turn.path, default: HeldSender()].local.insert(letter.letter.path)
            if !isWatched { self.rechecks.add(turn.path, due: now + self.limits.fullPause) }
        }
    }

    private mutating func start(
        _ destinations: [Partition], over state: PartitionState, at now: Instant, into effects: inout [Effect]
    ) {
        for destination in destinations {
            self.ensureFlow(to: destination, over: state)
            self.advance(to: destination, over: state, at: now, into: &effects)
        }
    }

    private mutating func ensureFlow(to destination: Partition, over state: PartitionState) {
        guard self.flows[destination] == nil else { return }
        self.flows[destination] = OutboxFlow(delivered: state.outbox(to: destination)?.acknowledged ?? 0)
    }

    /// Takes the next steps of one flow: acknowledge, read, and deliver or poll.
    private mutating func advance(
        to destination: Partition, over state: PartitionState, at now: Instant, into effects: inout [Effect]
    ) {
        guard var flow = self.flows[destination], let stream = state.outbox(to: destination) else { return }
        defer {
            let isDone = stream.count == 0 && flow.full.isEmpty && !flow.isAcknowledging && flow.inFlight == nil
            self.flows[destination] = isDone ? nil : flow
        }
        if !flow.isAcknowledging, let done = flow.unacknowledged.take() {
            flow.isAcknowledging = true
            effects.append(
                .acknowledge(
                    OutboxAck(
                        destination: destination, stream: stream.stream, through: done.through,
                        bytesThrough: done.bytesThrough)))
        }
        if let until = flow.pausedUntil {
            guard until <= now else { return }
            flow.pausedUntil = nil
        }
        guard flow.inFlight == nil else { return }
        let first = flow.delivered + 1
        let letters = flow.batch(countMax: self.limits.deliveryCountMax, bytesMax: self.limits.deliveryBytesMax)
        let mayAsk = flow.asksAt.map { $0 <= now } ?? false
        if letters.isEmpty, first < stream.next, flow.reading == nil {
            self.readCount += 1
            flow.reading = self.readCount
            let page = StateRead.range(
                prefix: PartitionKeys.outbox(to: destination), start: PartitionKeys.outbox(to: destination, first),
                limit: self.limits.deliveryCountMax, bytesMax: self.limits.deliveryBytesMax)
            effects.append(.read(Read(destination: destination, number: self.readCount), page))
        }
        guard !letters.isEmpty || mayAsk else { return }
        let asks = mayAsk ? Array(flow.full.keys.sorted().prefix(OutboxDelivery.asksMax)) : []
        flow.inFlight = OutboxFlow.InFlight(
            through: first + UInt64(letters.count) - 1, until: now + self.limits.deliveryTimeout, asks: asks)
        if mayAsk { flow.asksAt = now + self.limits.deliveryTimeout }
        let delivery = Delivery(source: self.partition, stream: stream.stream, first: first, letters: letters)
        effects.append(.deliver(OutboxDelivery(delivery, asks: asks), to: destination, isUnheard: flow.isUnheard))
        flow.isUnheard = false
    }

    private mutating func refill(
        _ read: Read, _ entries: [StorageEntry], over state: PartitionState, at now: Instant,
        into effects: inout [Effect]
    ) {
        guard var flow = self.flows[read.destination], flow.reading == read.number else { return }
        flow.reading = nil
        var letters: [OutboxFlow.Numbered] = []
        for entry in entries {
            guard let number = try? PartitionKeys.offset(of: entry.key).rawValue,
                number == flow.delivered + 1 + UInt64(letters.count),
                let record = try? OutboxRecord(decoding: entry.value)
            else { break }
            letters.append(OutboxFlow.Numbered(number, record.letter, bytesThrough: record.bytesThrough))
        }
        if letters.isEmpty { flow.pausedUntil = now + self.limits.placementPause }
        flow.refill(letters)
        self.flows[read.destination] = flow
        self.advance(to: read.destination, over: state, at: now, into: &effects)
    }

    private mutating func answered(
        _ answer: DeliveryAnswer, over gauge: MailboxGauge, at now: Instant, into effects: inout [Effect]
    ) {
        let destination = answer.destination
        guard let flow = self.flows[destination], let inFlight = flow.inFlight,
            gauge.state.outbox(to: destination)?.stream == answer.stream
        else { return }
        self.flows[destination]?.inFlight = nil
        var verdict = answer.verdict
        if self.limits.planted(.deliveredUnheard) { verdict = .expects(inFlight.through + 1) }
        switch verdict {
        case .expects(let next) where next > flow.delivered:
            // The destination may have more from an earlier leader. That is delivered again, to learn its size.
            let gone = self.flows[destination]?.advance(through: min(next - 1, inFlight.through)) ?? []
            self.hold(sendersOf: gone, asked: inFlight.asks, by: answer, over: gauge, at: now, into: &effects)
        case .expects, .staleStream, .later:
            // The destination is not ready, or it has lost messages, which only an operator can fix.
            self.flows[destination]?.pausedUntil = now + self.limits.deliveryTimeout
        }
        self.advance(to: destination, over: gauge.state, at: now, into: &effects)
    }

    private mutating func acknowledged(
        _ ack: OutboxAck, over gauge: MailboxGauge, at now: Instant, into effects: inout [Effect]
    ) {
        self.flows[ack.destination]?.isAcknowledging = false
        if let held = self.flows[ack.destination]?.heldByBacklog, !held.isEmpty,
            gauge.state.outbox(to: ack.destination)?.count ?? 0 <= UInt64(self.limits.outboxMax / 2)
        {
            self.flows[ack.destination]?.heldByBacklog = []
            for sender in held.sorted() {
                self.senders[sender]?.partitions.remove(ack.destination)
                self.resumeIfFree(sender, over: gauge, into: &effects)
            }
        }
        self.advance(to: ack.destination, over: gauge.state, at: now, into: &effects)
    }

    private mutating func wake(over gauge: MailboxGauge, at now: Instant, into effects: inout [Effect]) {
        for destination in self.flows.keys.sorted() {
            if let until = self.flows[destination]?.inFlight?.until, until <= now {
                // Delivering again is harmless, since the destination drops the numbers that it has.
                self.flows[destination]?.inFlight = nil
                self.flows[destination]?.isUnheard = true
            }
            self.advance(to: destination, over: gauge.state, at: now, into: &effects)
        }
        while let sender = self.rechecks.popDue(at: now) {
            let still = (self.senders[sender]?.local ?? []).filter(gauge.isFull)
            self.senders[sender]?.local = still
            self.resumeIfFree(sender, over: gauge, into: &effects)
            if !still.isEmpty { self.rechecks.add(sender, due: now + self.limits.fullPause) }
        }
    }

    // MARK: Backpressure

    /// Holds back the senders to the mailboxes that an answer names as full, and resumes those whose mailbox has room.
    private mutating func hold(
        sendersOf letters: [OutboxFlow.Numbered], asked: [ActorPath], by answer: DeliveryAnswer,
        over gauge: MailboxGauge, at now: Instant, into effects: inout [Effect]
    ) {
        guard var flow = self.flows[answer.destination] else { return }
        let full = Dictionary(answer.full.map { ($0.path, Int($0.fill)) }) { max($0, $1) }
        for path in asked {
            let fill = full[path]
            let senders = fill == nil ? flow.full.removeValue(forKey: path) : flow.full[path]
            for sender in (senders ?? []).sorted() {
                self.senders[sender]?.remote[path] = fill
                self.resumeIfFree(sender, over: gauge, into: &effects)
            }
        }
        for letter in letters {
            guard let fill = full[letter.letter.path] else { continue }
            guard flow.full[letter.letter.path] != nil || flow.full.count < OutboxDelivery.asksMax,
                let sender = try? ActorPath(letter.letter.envelope.message.sender)
            else { continue }
            flow.full[letter.letter.path, default: []].insert(sender)
            self.senders[sender, default: HeldSender()].remote[letter.letter.path] = fill
        }
        if flow.full.isEmpty {
            flow.asksAt = nil
        } else if flow.asksAt == nil || !asked.isEmpty {
            flow.asksAt = now + self.limits.fullPause
        }
        self.flows[answer.destination] = flow
    }

    private mutating func resumeIfFree(_ sender: ActorPath, over gauge: MailboxGauge, into effects: inout [Effect]) {
        if self.senders[sender]?.isEmpty == true { self.senders[sender] = nil }
        if !self.holdsBack(sender, by: gauge) { effects.append(.resume(sender)) }
    }
}

extension Outbox: CustomStringConvertible {
    var description: String {
        let flows = self.flows.sorted { $0.key < $1.key }.map { "; to \($0.key): \($0.value)" }
        return (flows + self.senders.keys.sorted().map { "; \($0) held back" }).joined()
    }
}
