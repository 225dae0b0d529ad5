import MeshAPI
import MeshCore
import MeshMailboxes
import MeshRuntime

/// What `meshsim cluster` checks of partitions is assumed here: turns are atomic and run on one leader, messages between
/// actors arrive once and in order, and timers fire once.
final class Partitions: @unchecked Sendable {
    let placement = Placement(cluster: ClusterID(high: 0, low: 0), partitions: 4)
    private(set) var keys: [Partition: [String: [UInt8]]] = [:]
    private(set) var actors: [ActorPath: ActorState] = [:]
    private(set) var leaders: [Partition: SimulatedNode] = [:]
    private var mailboxes: [ActorPath: [Envelope]] = [:]
    private var outboxes: [Partition: [(ActorPath, Envelope)]] = [:]
    private var timers: [String: (due: Int64, path: ActorPath, envelope: Envelope)] = [:]
    private var answered: Set<UInt64> = []
    private var lastNumber: UInt64 = 0
    private unowned let world: World
    private let scheduler = Scheduler.shared

    init(in world: World) { self.world = world }

    var all: [Partition] { (0..<4).map { Partition(index: $0) } }
    var isQuiet: Bool { self.mailboxes.isEmpty && self.outboxes.values.allSatisfy(\.isEmpty) }

    func leader(of path: ActorPath) -> SimulatedNode {
        self.leaders[self.placement.partition(of: path)] ?? self.world.nodes[0]
    }

    func elect(_ node: SimulatedNode, in partition: Partition) {
        self.lastNumber += 1
        self.leaders.updateValue(node, forKey: partition)?.leaderships[partition] = nil
        node.leaderships[partition] = self.lastNumber
        for path in self.mailboxes.keys { self.wake(path) }
    }

    /// A call comes after the messages that wait for the actor.
    func call(_ message: OutgoingMessage, on node: SimulatedNode) throws -> [UInt8] {
        guard self.leader(of: message.path) === node else { throw MeshError(.unavailable, "the leader has changed") }
        self.drain(message.path, on: node)
        return try self.turn(Envelope(self.message(message.body, from: ""), kind: .ask), of: message.path, on: node)
    }

    func tell(_ body: [UInt8], to path: ActorPath) {
        self.post(Envelope(self.message(body, from: ""), kind: .tell), to: path)
    }

    func clockChanged() { for name in self.timers.keys { self.watch(timer: name) } }

    private func message(_ body: [UInt8], from sender: String) -> Message {
        self.lastNumber += 1
        return Message(id: MessageID(high: 0, low: self.lastNumber), sender: sender, body: body)
    }

    private func post(_ envelope: Envelope, to path: ActorPath) {
        self.mailboxes[path, default: []].append(envelope)
        self.wake(path)
    }

    private func wake(_ path: ActorPath) {
        let leader = self.leader(of: path)
        self.scheduler.after(self.world.commitTime, on: leader) { self.drain(path, on: leader) }
    }

    private func drain(_ path: ActorPath, on node: SimulatedNode) {
        guard node.engine != nil, self.leader(of: path) === node else { return }
        for envelope in self.mailboxes.removeValue(forKey: path) ?? [] {
            _ = try? self.turn(envelope, of: path, on: node)
        }
    }

    private func turn(_ envelope: Envelope, of path: ActorPath, on node: SimulatedNode) throws -> [UInt8] {
        guard case .inline(let actor) = node.kinds[path.segments[1]]?.execution ?? .inline(Runtime.scheduleActor) else {
            self.host(envelope, of: path)
            return []
        }
        var (envelope, state, wall) = (envelope, self.actors[path] ?? ActorState(), wallClock())
        self.world.flaw?.change(&envelope.message.body, &state)
        var answer = try actor.turn(envelope, path: path, at: wall, state: &state)
        self.world.flaw?.change(&answer)
        self.world.note("n\(node.index) \(path) \(text(envelope.message.body)) -> \(text(answer.reply).prefix(40))")
        let hasChanged = !state.takeChanges().isEmpty
        self.actors[path] = state
        if hasChanged { self.world.scenario.observe(path, state) }
        self.commit(answer, of: path, at: wall, on: node)
        return answer.reply
    }

    private func commit(_ answer: TurnAnswer, of path: ActorPath, at wall: UInt64, on node: SimulatedNode) {
        let partition = self.placement.partition(of: path)
        for change in answer.partitionChanges {
            self.keys[partition, default: [:]][text(change.partitionKey ?? [])] = change.value
        }
        for sending in answer.sendings {
            let envelope = Envelope(
                self.message(sending.body, from: path.description), kind: sending.asks ? .ask : .tell, replyTo: path,
                reference: sending.reference)
            guard self.placement.partition(of: sending.path) != partition else {
                self.post(envelope, to: sending.path)
                continue
            }
            self.outboxes[partition, default: []].append((sending.path, envelope))
            self.scheduler.after(self.world.latency) {
                if let (path, envelope) = self.outboxes[partition]?.removeFirst() { self.post(envelope, to: path) }
            }
        }
        for timer in answer.timers {
            let name = "\(path) \(timer.name)"
            self.timers[name] = nil
            guard case .once(let when) = timer.rhythm else { continue }
            self.timers[name] = (
                Int64(when.wall(at: wall)), path, Envelope(self.message(timer.body, from: timer.name), kind: .timer)
            )
            self.watch(timer: name)
        }
        for notice in answer.notices {
            let receiver = self.world.nodes[Int(notice.node.low)]
            let deliver: () -> Void = { receiver.services[notice.service]?.receive(notice: notice.body) }
            if receiver === node { deliver() } else { self.world.send(from: node, to: receiver, deliver) }
        }
    }

    private func watch(timer name: String) {
        self.scheduler.after(Int((self.timers[name]?.due ?? 0) - self.scheduler.wall)) {
            guard let timer = self.timers[name], timer.due <= self.scheduler.wall else { return }
            self.timers[name] = nil
            self.post(timer.envelope, to: timer.path)
        }
    }

    /// A hosted turn is repeated on other nodes until one has answered.
    private func host(_ envelope: Envelope, of path: ActorPath) {
        guard !self.answered.contains(envelope.message.id.low), !self.world.isOver else { return }
        self.scheduler.after(3_000) { self.host(envelope, of: path) }
        let node = self.scheduler.pick(self.world.nodes)
        guard case .hosted(let handlers, _, _) = node.kinds[path.segments[1]]?.execution,
            let handler = handlers as? any ActorHandler, let asker = envelope.replyTo
        else { return }
        node.spawn { _ in
            var (state, envelope) = (ActorState(), envelope)
            self.world.flaw?.change(hosted: &envelope.message.body)
            guard let answer = try? await handler.handle(envelope, path: path, state: &state), node.engine != nil,
                self.answered.insert(envelope.message.id.low).inserted
            else { return }
            self.post(
                Envelope(
                    self.message(answer.reply, from: path.description), kind: .reply, reference: envelope.reference),
                to: asker)
        }
    }
}

private func text(_ bytes: some Collection<UInt8>) -> String {
    String(decoding: bytes.prefix { $0 != 0x0A }, as: UTF8.self)
}
