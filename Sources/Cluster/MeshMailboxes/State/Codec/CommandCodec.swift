public import MeshCore
internal import MeshRaft

extension PartitionCommand {
    /// The byte that says which command follows.
    public enum Kind: UInt8, Sendable, CaseIterable {
        case enqueue = 1
        case grant = 2
        case turn = 3
        case enqueueAndTurn = 4
        case failure = 5
        case release = 6
        case tidy = 27
        case delivery = 7
        case outboxAck = 8
        case openSession = 9
        case timerFired = 10
        case replay = 11
        case purge = 12
        case purgeClosing = 28
        case timerCoalesced = 20
        case timerDiscarded = 21
        case timerTracked = 22
        case delayedEnded = 29
    }
}

// Version, incarnation, elapsed, wall clock, count, commands.
extension CommandBatch {
    public static let formatVersion: UInt8 = 1
    /// What a batch takes beside its commands.
    public static let headerBytes = 1 + 12 + 4 + 8 + 2

    public func encoded() -> [UInt8] {
        var encoder = CommandBatchEncoder(self, capacity: 0)
        for command in self.commands { encoder.append(command) }
        return encoder.finish()
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        guard try reader.read(UInt8.self) == Self.formatVersion else { throw WireError(.unsupportedVersion, at: 0) }
        self.incarnation = try reader.groupIncarnation()
        self.elapsed = try reader.read()
        self.wallClock = try reader.read()
        self.commands = []
        for _ in 0..<(try reader.count(limit: Self.commandsMax)) { self.commands.append(try reader.partitionCommand()) }
        try reader.end()
    }

    /// Whether a payload that failed to decode may come from a newer node: it has a higher version or an unknown command.
    /// A replica must not skip such an entry, because other replicas apply it.
    public static func isFromNewerNode(_ payload: [UInt8], failingWith error: WireError) -> Bool {
        error.code == .unknownKind || payload.first.map { $0 > self.formatVersion } ?? false
    }
}

/// Encodes a batch while its commands are gathered: who does knows how large it has become.
struct CommandBatchEncoder: ~Copyable {
    private static let countOffset = CommandBatch.headerBytes - 2

    private var writer: WireWriter
    private var count = 0

    /// - Parameters:
    ///   - header: a batch whose own commands do not matter.
    ///   - capacity: about how many bytes the commands will take.
    init(_ header: CommandBatch, capacity: Int) {
        self.writer = WireWriter(capacity: CommandBatch.headerBytes + capacity)
        self.writer.write(CommandBatch.formatVersion)
        self.writer.write(header.incarnation)
        self.writer.write(header.elapsed)
        self.writer.write(header.wallClock)
        self.writer.write(0 as UInt16)
    }

    var byteCount: Int { self.writer.count }

    mutating func append(_ command: PartitionCommand) {
        self.count += 1
        precondition(self.count <= CommandBatch.commandsMax, "\(self.count) commands in one entry")
        command.write(to: &self.writer)
    }

    consuming func finish() -> [UInt8] {
        self.writer.bytes[Self.countOffset] = UInt8(self.count >> 8)
        self.writer.bytes[Self.countOffset + 1] = UInt8(self.count & 0xff)
        return self.writer.bytes
    }
}

extension PartitionCommand {
    public func encoded() -> [UInt8] {
        var writer = WireWriter(capacity: 192)
        self.write(to: &writer)
        return writer.bytes
    }

    func write(to writer: inout WireWriter) {
        switch self {
        case .enqueue(let enqueue):
            writer.write(Kind.enqueue.rawValue)
            writer.write(enqueue)
        case .grant(let path, let grant):
            writer.write(Kind.grant.rawValue)
            writer.write(path)
            writer.write(grant)
        case .turn(let turn):
            writer.write(Kind.turn.rawValue)
            writer.write(turn)
        case .enqueueAndTurn(let enqueue, let outcome, let turn):
            writer.write(Kind.enqueueAndTurn.rawValue)
            writer.write(enqueue)
            writer.write(outcome)
            writer.write(turn)
        case .fail(let failure):
            writer.write(Kind.failure.rawValue)
            writer.write(failure)
        case .release(let release):
            writer.write(Kind.release.rawValue)
            writer.write(release.path)
            writer.write(release.token)
            writer.write((release.hasState ? 1 : 0) as UInt8)
        case .tidy(let path, let tidying):
            writer.write(Kind.tidy.rawValue)
            writer.write(path)
            writer.write(tidying)
        case .deliver(let delivery):
            writer.write(Kind.delivery.rawValue)
            writer.write(delivery)
        case .outboxAck(let ack):
            writer.write(Kind.outboxAck.rawValue)
            writer.write(ack.destination.index)
            writer.write(ack.stream)
            writer.write(ack.through)
            writer.write(ack.bytesThrough)
        case .openSession: writer.write(Kind.openSession.rawValue)
        case .timerFired(let fired):
            let kind: Kind =
                switch fired.effect {
                case .post: .timerFired
                case .coalesce: .timerCoalesced
                case .track: .timerTracked
                case .discard: fired.ending == nil ? .timerDiscarded : .delayedEnded
                }
            writer.write(kind.rawValue)
            writer.write(fired.path)
            writer.write(fired.timer)
            writer.write(fired.occurrence)
            writer.write(optional: fired.next)
            guard kind == .delayedEnded, let ending = fired.ending else { break }
            writer.write(optional: ending.key)
            writer.write(ending.outcome)
            writer.write(ending.outbox)
        case .deadLetters(.replay(let path, let numbers)):
            writer.write(Kind.replay.rawValue)
            writer.write(path)
            writer.write(numbers)
        case .deadLetters(.purge(let numbers)):
            writer.write(Kind.purge.rawValue)
            writer.write(numbers)
        case .deadLetters(.purgeClosing(let numbers, let closings)):
            writer.write(Kind.purgeClosing.rawValue)
            writer.write(numbers)
            writer.write(closings)
        }
    }
}

extension WireWriter {
    fileprivate mutating func write(_ enqueue: Enqueue) {
        self.write((enqueue.request == nil ? 0 : 1) | (enqueue.isPersonal ? 2 : 0) as UInt8)
        if let request = enqueue.request {
            self.write(request.session)
            self.write(request.number)
        }
        self.write(optional: enqueue.bodyFingerprint)
        self.write(enqueue.letter)
    }

    fileprivate mutating func write(_ failure: Failure) {
        self.write(failure.path)
        self.write(optional: failure.token)
        self.write(failure.consumption)
        self.write(text: failure.reason)
        switch failure.disposition {
        case .retry(let milliseconds, let isError):
            self.write((isError ? 6 : 1) as UInt8)
            self.write(milliseconds)
        case .deadLetter: self.write(2 as UInt8)
        case .expired(let wasTried): self.write((wasTried ? 3 : 4) as UInt8)
        case .unheardError: self.write(5 as UInt8)
        case .keptDeadLetter: self.write(7 as UInt8)
        case .unburied: self.write(8 as UInt8)
        }
        self.write(failure.outbox)
    }

    mutating func write(_ delivery: Delivery) {
        self.write(delivery.source.index)
        self.write(delivery.stream)
        self.write(delivery.first)
        self.write(UInt16(delivery.letters.count))
        for letter in delivery.letters { self.write(letter) }
    }

    fileprivate mutating func write(_ numbers: [UInt64]) {
        self.write(UInt16(numbers.count))
        for number in numbers { self.write(number) }
    }
}

extension WireReader {
    fileprivate mutating func partitionCommand() throws(WireError) -> PartitionCommand {
        let start = self.offset
        guard let kind = PartitionCommand.Kind(rawValue: try self.read()) else {
            throw WireError(.unknownKind, at: start)
        }
        switch kind {
        case .enqueue: return .enqueue(try self.enqueue())
        case .grant: return .grant(try self.actorPath(), try self.grant())
        case .turn: return .turn(try self.turn())
        case .enqueueAndTurn: return try self.enqueueAndTurn()
        case .failure: return .fail(try self.failure())
        case .release:
            return .release(
                Release(path: try self.actorPath(), token: try self.fencingToken(), hasState: try self.flag()))
        case .tidy: return .tidy(try self.actorPath(), try self.tidying())
        case .delivery: return .deliver(try self.delivery())
        case .outboxAck:
            return .outboxAck(
                OutboxAck(
                    destination: Partition(index: try self.read()), stream: try self.read(), through: try self.read(),
                    bytesThrough: try self.read()))
        case .openSession: return .openSession
        case .timerFired: return .timerFired(try self.timerFired(.post))
        case .timerCoalesced: return .timerFired(try self.timerFired(.coalesce))
        case .timerTracked: return .timerFired(try self.timerFired(.track))
        case .timerDiscarded: return .timerFired(try self.timerFired(.discard))
        case .delayedEnded:
            var fired = try self.timerFired(.discard)
            fired.ending = DelayedEnding(
                key: try self.optionalFingerprint(), outcome: try self.optionalOutcome(),
                outbox: try self.outgoingLetters())
            return .timerFired(fired)
        case .replay: return .deadLetters(.replay(try self.actorPath(), try self.deadLetterNumbers()))
        case .purge: return .deadLetters(.purge(try self.deadLetterNumbers()))
        case .purgeClosing: return .deadLetters(.purgeClosing(try self.deadLetterNumbers(), try self.outgoingLetters()))
        }
    }

    private mutating func timerFired(_ effect: TimerFired.Effect) throws(WireError) -> TimerFired {
        TimerFired(
            path: try self.actorPath(), timer: try self.timerID(), occurrence: try self.read(),
            next: try self.optional(), effect: effect)
    }

    private mutating func enqueue() throws(WireError) -> Enqueue {
        var request: Enqueue.Request?
        let flags = try self.read(UInt8.self)
        guard flags < 4 else { throw WireError(.invalidValue, at: self.offset - 1) }
        if flags & 1 != 0 { request = Enqueue.Request(session: try self.sessionID(), number: try self.read()) }
        let start = self.offset
        let bodyFingerprint = try self.optionalFingerprint()
        let letter = try self.letter()
        guard (letter.envelope.message.idempotency == nil) == (bodyFingerprint == nil) else {
            throw WireError(.invalidValue, at: start)
        }
        var enqueue = Enqueue(letter, bodyFingerprint: bodyFingerprint, request: request)
        enqueue.isPersonal = flags & 2 != 0
        return enqueue
    }

    private mutating func enqueueAndTurn() throws(WireError) -> PartitionCommand {
        let start = self.offset
        let enqueue = try self.enqueue()
        let outcome = try self.optionalOutcome()
        let turn = try self.turn()
        // The turn is of the message's actor, and the message is in the mailbox at once.
        guard turn.path == enqueue.letter.path, enqueue.letter.notBefore == nil else {
            throw WireError(.invalidValue, at: start)
        }
        return .enqueueAndTurn(enqueue, outcome: outcome, turn)
    }

    private mutating func failure() throws(WireError) -> Failure {
        let path = try self.actorPath()
        let token = try self.flag() ? try self.fencingToken() : nil
        let consumption = try self.consumption()
        let reason = try self.text(limit: Failure.reasonBytesMax)
        let start = self.offset
        let disposition: Failure.Disposition
        switch try self.read(UInt8.self) {
        case 1: disposition = .retry(after: try self.read())
        case 2: disposition = .deadLetter
        case 3: disposition = .expired(wasTried: true)
        case 4: disposition = .expired(wasTried: false)
        case 5: disposition = .unheardError
        case 6: disposition = .retry(after: try self.read(), isError: true)
        case 7: disposition = .keptDeadLetter
        case 8: disposition = .unburied
        default: throw WireError(.unknownKind, at: start)
        }
        return Failure(
            path: path, token: token, consumption: consumption, reason: reason, disposition: disposition,
            outbox: try self.outgoingLetters())
    }

    mutating func delivery() throws(WireError) -> Delivery {
        let source = Partition(index: try self.read())
        let stream = try self.read(UInt32.self)
        let start = self.offset
        let first = try self.read(UInt64.self)
        var letters: [Letter] = []
        for _ in 0..<(try self.count(limit: Delivery.lettersMax)) { letters.append(try self.letter()) }
        guard first > 0, first <= .max - UInt64(Delivery.lettersMax) else { throw WireError(.invalidValue, at: start) }
        return Delivery(source: source, stream: stream, first: first, letters: letters)
    }

    private mutating func deadLetterNumbers() throws(WireError) -> [UInt64] {
        var numbers: [UInt64] = []
        for _ in 0..<(try self.count(limit: DeadLetterCommand.numbersMax)) { numbers.append(try self.read()) }
        return numbers
    }
}
