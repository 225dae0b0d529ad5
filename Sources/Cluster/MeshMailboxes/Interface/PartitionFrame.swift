public import MeshCore

/// What one node says to another about a partition that either of them leads.
///
/// The number of a request travels beside it, as the correlation of its frame, and comes back with the answer.
public enum PartitionFrame: Hashable, Sendable {
    /// A message of a client of the sender.
    public struct Ask: Hashable, Sendable {
        public var letter: Letter
        public var session: Enqueue.Request?
        public var delivery: MessageRequest.Delivery
        public var isRetry: Bool
        /// See `MessageRequest.isSentAsRead`.
        public var isSentAsRead: Bool
        /// For how long the sender waits for the answer.
        public var waitLimit: Duration

        public init(
            _ letter: Letter, session: Enqueue.Request?, delivery: MessageRequest.Delivery, isRetry: Bool,
            isSentAsRead: Bool = false, waitLimit: Duration
        ) {
            self.letter = letter
            self.session = session
            self.delivery = delivery
            self.isRetry = isRetry
            self.isSentAsRead = isSentAsRead
            self.waitLimit = waitLimit
        }
    }

    case message(Ask, Partition)
    case openSession(Partition)
    case answer(PartitionAnswer)
    case delivery(OutboxDelivery, Partition)
    /// With whom the sender takes for the leader of the destination.
    case deliveryAnswer(DeliveryAnswer, leader: NodeID?)
    /// A message, or the request for a session, that is to be passed on to the leader and no further: its sender does not reach it.
    indirect case relay(PartitionFrame)
}

extension PartitionFrame {
    /// The partition whose leader it is for.
    public var destination: Partition? {
        switch self {
        case .message(_, let partition), .openSession(let partition), .delivery(_, let partition): partition
        case .relay(let frame): frame.destination
        case .answer, .deliveryAnswer: nil
        }
    }
}

// Kind, then what belongs to it. A message's deadline travels as what is left of it, for the clocks of two nodes differ.
extension PartitionFrame {
    /// - Parameter wall: this node's clock in milliseconds since 1970.
    public func encoded(at wall: UInt64) -> [UInt8] {
        var writer = WireWriter(capacity: 192)
        switch self {
        case .message(let ask, let partition):
            writer.bytes.reserveCapacity(ask.letter.envelope.message.byteCount + 256)
            writer.write(1 as UInt8)
            writer.write(partition.index)
            writer.write(ask, at: wall)
        case .openSession(let partition):
            writer.write(2 as UInt8)
            writer.write(partition.index)
        case .answer(let answer):
            writer.write(3 as UInt8)
            writer.write(answer)
        case .delivery(let delivery, let partition):
            writer.write(4 as UInt8)
            writer.write(partition.index)
            var letters = delivery.delivery
            letters.letters = letters.letters.map { $0.leaving(at: wall) }
            writer.write(letters)
            writer.write(UInt16(delivery.asks.count))
            for path in delivery.asks { writer.write(path) }
        case .deliveryAnswer(let answer, let leader):
            writer.write(5 as UInt8)
            writer.write(answer)
            writer.write(optional: leader)
        case .relay(let frame): return [6] + frame.encoded(at: wall)
        }
        return writer.bytes
    }

    public init(decoding bytes: [UInt8], at wall: UInt64) throws(WireError) {
        var reader = WireReader(bytes.raw)
        switch try reader.read(UInt8.self) {
        case 1:
            let partition = Partition(index: try reader.read())
            self = .message(try reader.ask(at: wall), partition)
        case 2: self = .openSession(Partition(index: try reader.read()))
        case 3: self = .answer(try reader.partitionAnswer())
        case 4:
            let partition = Partition(index: try reader.read())
            var delivery = try reader.delivery()
            delivery.letters = delivery.letters.map { $0.arriving(at: wall) }
            var asks: [ActorPath] = []
            for _ in 0..<(try reader.count(limit: OutboxDelivery.asksMax)) { asks.append(try reader.actorPath()) }
            self = .delivery(OutboxDelivery(delivery, asks: asks), partition)
        case 5:
            let answer = try reader.deliveryAnswer()
            self = .deliveryAnswer(answer, leader: try reader.optionalNode())
        case 6:
            // Looked at before it is decoded: one inside the other they would have no end.
            let kind = try reader.read(UInt8.self)
            guard 1...2 ~= kind else { throw WireError(.unknownKind, at: 1) }
            self = .relay(try PartitionFrame(decoding: Array(bytes.dropFirst()), at: wall))
            return
        default: throw WireError(.unknownKind, at: 0)
        }
        try reader.end()
    }
}

extension WireWriter {
    fileprivate mutating func write(_ ask: PartitionFrame.Ask, at wall: UInt64) {
        var flags: UInt8 = 0
        if ask.session != nil { flags |= 1 }
        if ask.delivery == .ephemeral { flags |= 2 }
        if ask.isRetry { flags |= 4 }
        if ask.isSentAsRead { flags |= 8 }
        self.write(flags)
        if let session = ask.session {
            self.write(session.session)
            self.write(session.number)
        }
        self.write(UInt32(clamping: max(0, ask.waitLimit.nanoseconds / 1_000_000)))
        self.write(ask.letter.leaving(at: wall))
    }

    fileprivate mutating func write(_ answer: PartitionAnswer) {
        switch answer {
        case .accepted(let id):
            self.write(1 as UInt8)
            self.write(id)
        case .outcome(let id, let outcome):
            self.write(2 as UInt8)
            self.write(id)
            outcome.write(to: &self)
        case .reply(let id, let body, let position):
            self.write(23 as UInt8)
            self.write(id)
            self.write(bytes: body)
            position.write(to: &self)
        case .session(let session):
            self.write(3 as UInt8)
            self.write((session == nil ? 0 : 1) as UInt8)
            if let session { self.write(session) }
        case .sessionExpired(let id):
            self.write(4 as UInt8)
            self.write(id)
        case .outOfOrder(let id, let expected):
            self.write(5 as UInt8)
            self.write(id)
            self.write(expected)
        case .deadLetters(let numbers):
            self.write(6 as UInt8)
            self.write(UInt16(numbers.count))
            for number in numbers { self.write(number) }
        case .elsewhere(let leader):
            self.write(7 as UInt8)
            self.write(optional: leader)
        case .refused(let error):
            self.write(8 as UInt8)
            Outcome.failed(error).write(to: &self)
        case .erased: self.write(9 as UInt8)
        case .repaired: self.write(10 as UInt8)
        }
    }

    fileprivate mutating func write(_ answer: DeliveryAnswer) {
        self.write(answer.destination.index)
        self.write(answer.stream)
        switch answer.verdict {
        case .expects(let next):
            self.write(1 as UInt8)
            self.write(next)
        case .staleStream(let current):
            self.write(2 as UInt8)
            self.write(UInt64(current))
        case .later:
            self.write(3 as UInt8)
            self.write(0 as UInt64)
        }
        self.write(UInt16(answer.full.count))
        for mailbox in answer.full {
            self.write(mailbox.path)
            self.write(mailbox.fill)
        }
    }

    fileprivate mutating func write(optional node: NodeID?) {
        self.write((node == nil ? 0 : 1) as UInt8)
        if let node { self.write(node) }
    }
}

extension WireReader {
    fileprivate mutating func ask(at wall: UInt64) throws(WireError) -> PartitionFrame.Ask {
        let start = self.offset
        let flags = try self.read(UInt8.self)
        guard flags & ~15 == 0 else { throw WireError(.invalidValue, at: start) }
        let session =
            flags & 1 == 0 ? nil : Enqueue.Request(session: try self.sessionID(), number: try self.read())
        let waitLimit = Duration.milliseconds(Int64(try self.read(UInt32.self)))
        let letter = try self.letter().arriving(at: wall)
        return PartitionFrame.Ask(
            letter, session: session, delivery: flags & 2 == 0 ? .durable : .ephemeral, isRetry: flags & 4 != 0,
            isSentAsRead: flags & 8 != 0, waitLimit: waitLimit)
    }

    fileprivate mutating func partitionAnswer() throws(WireError) -> PartitionAnswer {
        let start = self.offset
        switch try self.read(UInt8.self) {
        case 1: return .accepted(try self.messageID())
        case 2:
            let id = try self.messageID()
            return .outcome(id, try Outcome.read(from: &self))
        case 23:
            let (id, body) = (try self.messageID(), try self.bytes(limit: Message.bodyBytesMax))
            return .reply(id, body, at: try EventPosition.read(from: &self))
        case 3: return .session(try self.flag() ? try self.sessionID() : nil)
        case 4: return .sessionExpired(try self.messageID())
        case 5:
            let id = try self.messageID()
            return .outOfOrder(id, expected: try self.read())
        case 6:
            var numbers: [UInt64] = []
            for _ in 0..<(try self.count(limit: DeadLetterCommand.numbersMax)) { numbers.append(try self.read()) }
            return .deadLetters(numbers)
        case 7: return .elsewhere(try self.optionalNode())
        case 8:
            let place = self.offset
            guard case .failed(let error) = try Outcome.read(from: &self) else {
                throw WireError(.invalidValue, at: place)
            }
            return .refused(error)
        case 9: return .erased
        case 10: return .repaired
        default: throw WireError(.unknownKind, at: start)
        }
    }

    fileprivate mutating func deliveryAnswer() throws(WireError) -> DeliveryAnswer {
        let destination = Partition(index: try self.read())
        let stream = try self.read(UInt32.self)
        let start = self.offset
        let kind = try self.read(UInt8.self)
        let value = try self.read(UInt64.self)
        let verdict: DeliveryAnswer.Verdict
        switch kind {
        case 1: verdict = .expects(value)
        case 2 where value <= UInt32.max: verdict = .staleStream(current: UInt32(value))
        case 3: verdict = .later
        default: throw WireError(.unknownKind, at: start)
        }
        var full: [DeliveryAnswer.FullMailbox] = []
        for _ in 0..<(try self.count(limit: Delivery.lettersMax + OutboxDelivery.asksMax)) {
            full.append(DeliveryAnswer.FullMailbox(try self.actorPath(), fill: try self.read()))
        }
        return DeliveryAnswer(destination: destination, stream: stream, verdict: verdict, full: full)
    }

    fileprivate mutating func optionalNode() throws(WireError) -> NodeID? { try self.flag() ? try self.nodeID() : nil }
}

extension Letter {
    /// What is past its deadline here shall be so there. Of one that waits for its time both stay times, or with another clock it
    /// might end before it begins.
    fileprivate func leaving(at wall: UInt64) -> Letter {
        guard let deadline = self.envelope.message.deadline, self.notBefore == nil else { return self }
        var letter = self
        letter.envelope.message.deadline = deadline > wall ? deadline - wall : 0
        return letter
    }

    fileprivate func arriving(at wall: UInt64) -> Letter {
        guard let remaining = self.envelope.message.deadline, self.notBefore == nil else { return self }
        var letter = self
        let (sum, overflow) = wall.addingReportingOverflow(remaining)
        letter.envelope.message.deadline = overflow ? .max : sum
        return letter
    }
}
