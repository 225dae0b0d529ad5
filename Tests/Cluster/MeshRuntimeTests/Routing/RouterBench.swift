import MeshAPI
import MeshCore
import MeshMailboxes
import MeshRaft
import MeshRuntime
import Testing

/// A router alone: what it sends, and what it makes of answers.
struct RouterBench {
    static let local = NodeID(high: 0, low: 1)
    static let peer = NodeID(high: 0, low: 2)
    static let other = NodeID(high: 0, low: 3)
    static let partition = Partition(index: 4)
    static let session = SessionID(incarnation: GroupIncarnation(counter: 1, id: 9), index: 7, command: 0)

    var router = PartitionRouter(local: Self.local, index: 0, of: 1, seed: 1)
    var now = Instant(nanoseconds: 1_000_000_000)
    var effects: [PartitionRouter.Effect] = []

    init(leader: NodeID? = Self.peer) {
        self.step(.members([Self.local, Self.peer, Self.other]))
        if let leader { self.step(.leader(Self.partition, leader)) }
    }

    mutating func step(_ input: PartitionRouter.Input) {
        self.router.step(input, at: Moment(now: self.now, wall: 0), into: &self.effects)
    }

    mutating func pass(_ duration: Duration) {
        self.now = self.now + duration
        self.step(.wake)
    }

    static func id(_ number: UInt64) -> MessageID { MessageID(high: 0, low: number) }

    mutating func request(
        _ number: UInt64, kind: Envelope.Kind = .tell, delivery: MessageRequest.Delivery = .durable,
        key: Fingerprint? = nil, waitLimit: Duration = .seconds(30), isRead: Bool = false
    ) {
        let message = Message(id: Self.id(number), body: [1], idempotency: key)
        self.step(
            .request(
                .init(
                    number: number, partition: Self.partition,
                    letter: Letter(path("/meshnode/echo/a"), Envelope(message, kind: kind)), delivery: delivery,
                    deadline: self.now + waitLimit, isRead: isRead)))
    }

    /// What was sent since this was last asked.
    mutating func sent() -> [(ask: PartitionFrame.Ask?, number: UInt64, to: NodeID)] {
        defer { self.effects.removeAll { if case .send = $0 { true } else { false } } }
        return self.effects.compactMap { effect in
            guard case .send(let frame, let number, let node) = effect else { return nil }
            if case .message(let ask, _) = frame { return (ask, number, node) }
            return (nil, number, node)
        }
    }

    /// What another node was asked to pass on since this was last asked.
    mutating func relayed() -> [(frame: PartitionFrame, number: UInt64, to: NodeID)] {
        defer { self.effects.removeAll { if case .send(.relay, _, _) = $0 { true } else { false } } }
        return self.effects.compactMap { effect in
            guard case .send(.relay(let frame), let number, let node) = effect else { return nil }
            return (frame, number, node)
        }
    }

    /// What other nodes were answered since this was last asked.
    mutating func answered() -> [(answer: PartitionAnswer, number: UInt64, to: NodeID)] {
        defer { self.effects.removeAll { if case .send(.answer, _, _) = $0 { true } else { false } } }
        return self.effects.compactMap { effect in
            guard case .send(.answer(let answer), let number, let node) = effect else { return nil }
            return (answer, number, node)
        }
    }

    /// The leader says nothing to a message with a key, and the own shard does not know another.
    mutating func fallSilent(_ number: UInt64) throws {
        self.request(number, kind: .ask, key: Fingerprint(high: 1, low: number))
        _ = self.sent()
        self.pass(.seconds(3))
        let own = try #require(self.submittedMessage())
        self.step(.answer(own, .elsewhere(nil), from: Self.local))
    }

    /// The number under which the own shard was last asked for a session.
    func submittedSession() -> UInt64? {
        for case .submit(.openSession(let requester), _) in self.effects.reversed() { return requester.number }
        return nil
    }

    /// The number under which the own shard was last given a message.
    func submittedMessage() -> UInt64? {
        for case .submit(.message(let request), _) in self.effects.reversed() { return request.requester.number }
        return nil
    }

    mutating func openSession() {
        for opening in self.sent() where opening.ask == nil {
            self.step(.answer(opening.number, .session(Self.session), from: opening.to))
        }
    }

    /// The last sending of a message.
    mutating func lastAsk() throws -> (ask: PartitionFrame.Ask, number: UInt64, to: NodeID) {
        let last = try #require(self.sent().last { $0.ask != nil })
        return (try #require(last.ask), last.number, last.to)
    }

    var accepted: [UInt64] { self.effects.compactMap { if case .accepted(let number, _) = $0 { number } else { nil } } }
    func outcome(_ number: UInt64) -> Outcome? {
        for case .ended(number, _, let outcome) in self.effects { return outcome }
        return nil
    }
    func error(_ number: UInt64) -> MeshError? {
        if case .failed(let error) = self.outcome(number) { error } else { nil }
    }
}
