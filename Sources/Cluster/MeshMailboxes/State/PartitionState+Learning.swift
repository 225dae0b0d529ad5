public import MeshCore
public import MeshRaft

// What is in memory, and what has to be read before entries can be applied.
extension PartitionState {
    /// All but the values under these keys is on the disk only.
    public static var resident: [[UInt8]] {
        [PartitionKeys.Kind.totals, .busyActor, .session, .outboxStream, .inboxStream, .deadLetter, .longReplyIndex]
            .map { [$0.rawValue] } + [[PartitionKeys.Kind.lifeFlag.rawValue]]
    }

    public mutating func missing(for entries: [LogEntry]) -> [[UInt8]] {
        var needs = Needs(partition: self.partition, hasKeysFromBeforeSlots: self.hasKeysFromBeforeSlots)
        var elapsed: UInt64 = 0
        var (batches, commands) = (0, 0)
        for entry in entries where entry.kind == .command {
            guard case .success(let batch) = self.decode(entry) else { continue }
            batches += 1
            elapsed += UInt64(batch.elapsed)
            commands += batch.commands.count
            for command in batch.commands { needs.add(command) }
        }
        // Each of them may bring a key.
        let haste = self.rules.haste(withKeys: self.totals.idempotencyKeys + UInt64(commands))
        self.addPages(afterEntries: batches, elapsed: elapsed + haste, to: &needs)
        self.addSlots(elapsed: elapsed, to: &needs)
        // In which page a key stands is told by its record: that is read first, and then this is asked again.
        for key in needs.freed where self.buffer.knows(key) {
            if let record: IdempotencyRecord = self.buffer.record(key) {
                needs.add(PartitionKeys.keyPage(record.page))
            }
        }
        for key in needs.claimed where self.longReplies.contains(key) { needs.add(PartitionKeys.longReply(key)) }
        return needs.paths.filter { !self.actors.contains($0) }.map { PartitionKeys.actor($0, isBusy: false) }
            + needs.keys.filter { !self.buffer.knows($0) }
    }

    /// Takes the records of slots from memory where it can, and adds what they tell of.
    private mutating func addSlots(elapsed: UInt64, to needs: inout Needs) {
        for key in needs.consumed {
            guard let record = self.slotMemory[key] else { continue }
            self.buffer.learn(PartitionKeys.idempotencyKey(key), record)
        }
        var logTime = self.totals.logTime + elapsed
        if self.rules.planted(.timeJumps) { logTime = .max }
        for slot in needs.slots {
            let key = PartitionKeys.idempotencyKey(slot.record)
            if let stored = self.recall(slot) { self.buffer.learn(key, stored) }
            guard self.buffer.knows(key), let record: IdempotencyRecord = self.buffer.record(key) else { continue }
            if record.isDueForRenewal(at: logTime) { needs.add(PartitionKeys.keyPage(record.page)) }
            if record.covers(slot), self.longReplies.contains(slot.record) {
                needs.add(PartitionKeys.longReply(slot.record))
            }
        }
    }

    /// Pages of idempotency keys that these entries may forget.
    private func addPages(afterEntries count: Int, elapsed: UInt64, to needs: inout Needs) {
        var logTime = self.totals.logTime + elapsed
        if self.rules.planted(.timeJumps) { logTime = .max }
        if let expires = self.firstPageExpires, expires > logTime { return }
        let first = self.totals.firstKeyPage
        // One more than may go: the one that is first then.
        let end = min(self.totals.nextKeyPage, first + UInt64(count * self.rules.pagesPerEntry) + 1)
        for page in first..<end { needs.add(PartitionKeys.keyPage(page)) }
    }

    public mutating func learn(_ key: [UInt8], _ value: [UInt8]?) throws(WireError) {
        let kind = try PartitionKeys.kind(of: key)
        if self.rules.planted(.sessionsForgotten), kind == .session { return }
        if self.rules.planted(.keysForgotten), kind == .idempotencyKey { return self.buffer.learn(key, nil) }
        switch (kind, value) {
        case (.idleActor, let value):
            let path = try PartitionKeys.actor(of: key)
            let record: ActorRecord? = if let value { try ActorRecord(decoding: value) } else { nil }
            guard !(record?.isBusy ?? false) else { throw WireError(.invalidValue, at: 0) }
            self.actors.learn(path, record, isBusy: false)
        case (.busyActor, let value?):
            let record = try ActorRecord(decoding: value)
            guard record.isBusy else { throw WireError(.invalidValue, at: 0) }
            self.actors.learn(try PartitionKeys.actor(of: key), record, isBusy: true)
        case (.totals, let value?):
            self.totals = try PartitionTotals(decoding: value)
            if self.rules.planted(.slotsForgotten) { return }
            if self.totals.firstSlotPage != nil { self.slotMemory.resume(atPage: self.totals.nextKeyPage) }
        case (.session, let value?):
            self.sessions.learn(
                try key.afterKind { reader throws(WireError) in try reader.sessionID() }, try .init(decoding: value))
        case (.outboxStream, let value?):
            self.outboxes[try key.afterKind { reader throws(WireError) in Partition(index: try reader.read()) }] =
                try OutboxStream(decoding: value)
        case (.inboxStream, let value?):
            self.inboxes[try key.afterKind { reader throws(WireError) in Partition(index: try reader.read()) }] =
                try InboxStream(decoding: value)
        case (.deadLetter, let value?):
            let record = try DeadLetterRecord(decoding: value)
            let number = try key.number()
            guard number < self.totals.nextDeadLetter else { throw WireError(.invalidValue, at: 1) }
            self.deadLetters.append(record, as: number)
        case (.lifeFlag, _?): try self.lifeFlags.learn(key)
        case (.aside, let value?):
            try PartitionKeys.checkAside(value, under: key)
            self.buffer.learn(key, value)
        case (.longReplyIndex, let value?):
            let number = try key.number()
            self.longReplies.append(try LongReplyTable.Entry(decoding: value), as: number)
        default:
            if let value {
                try Self.check(value, kind)
            } else if try self.mustExist(key, kind) {
                throw WireError(.truncated, at: 0)
            }
            self.buffer.learn(key, value)
        }
    }

    /// Whether the records in memory say that the disk has a value under the key.
    private func mustExist(_ key: [UInt8], _ kind: PartitionKeys.Kind) throws(WireError) -> Bool {
        switch kind {
        case .message:
            // The key ends with a zero byte and the offset.
            let (offset, path) = (try PartitionKeys.offset(of: key), try PartitionKeys.actor(of: key.dropLast(9)))
            return self.actors.peek(path)?.contains(offset) ?? false
        case .deadLetterBody: return self.deadLetters.find(try key.number()) != nil
        case .keyPage: return (self.totals.firstKeyPage..<self.totals.nextKeyPage).contains(try key.number())
        default: return false
        }
    }

    /// Throws if a value is damaged. Applying cannot fail, so it relies on this check.
    private static func check(_ value: [UInt8], _ kind: PartitionKeys.Kind) throws(WireError) {
        switch kind {
        case .message, .deadLetterBody: _ = try Envelope(decoding: value)
        case .value: _ = try StateValue(decoding: value)
        case .timer: _ = try TimerRecord(decoding: value)
        case .idempotencyKey: _ = try IdempotencyRecord(decoding: value)
        case .keyPage: _ = try IdempotencyPage(decoding: value)
        case .longReply, .replyOwner: break
        // Nothing else is asked for.
        default: throw WireError(.unknownKind, at: 0)
        }
    }
}

extension [UInt8] {
    /// Reads a key that consists of a kind and a number.
    fileprivate func number() throws(WireError) -> UInt64 {
        try self.afterKind { reader throws(WireError) in try reader.read(UInt64.self) }
    }

    /// Reads what follows the first byte, to the end.
    fileprivate func afterKind<Value>(
        _ read: (inout WireReader) throws(WireError) -> Value
    ) throws(WireError) -> Value {
        var reader = WireReader(self.raw)
        _ = try reader.read(UInt8.self)
        let value = try read(&reader)
        try reader.end()
        return value
    }
}

/// What commands cannot be judged without. It must name all that applying asks for: asking for more is a failed precondition.
private struct Needs {
    let partition: Partition
    let hasKeysFromBeforeSlots: Bool
    private(set) var paths: [ActorPath] = []
    private(set) var keys: [[UInt8]] = []
    /// Those of idempotency keys that are free before their time.
    private(set) var freed: [[UInt8]] = []
    /// The idempotency keys of new messages.
    private(set) var claimed: [Fingerprint] = []
    private(set) var slots: [KeySlot] = []
    /// The keys and slots of messages that end.
    private(set) var consumed: [Fingerprint] = []
    /// Only past a few: most entries are about one actor, and a set has its price.
    private var seenPaths: Set<ActorPath> = []
    private var seenKeys: Set<ByteKey> = []

    private static var few: Int { 8 }

    init(partition: Partition, hasKeysFromBeforeSlots: Bool) {
        self.partition = partition
        self.hasKeysFromBeforeSlots = hasKeysFromBeforeSlots
    }

    mutating func add(_ path: ActorPath) {
        if self.paths.count < Self.few {
            if !self.paths.contains(path) { self.paths.append(path) }
            return
        }
        if self.seenPaths.isEmpty { self.seenPaths = Set(self.paths) }
        // What is in a row is mostly about one actor.
        if path != self.paths.last, self.seenPaths.insert(path).inserted { self.paths.append(path) }
    }

    mutating func add(_ key: [UInt8]) {
        if self.keys.count < Self.few {
            if !self.keys.contains(key) { self.keys.append(key) }
            return
        }
        if self.seenKeys.isEmpty { self.seenKeys = Set(self.keys.lazy.map(ByteKey.init)) }
        if self.seenKeys.insert(ByteKey(key)).inserted { self.keys.append(key) }
    }

    mutating func add(_ command: PartitionCommand) {
        switch command {
        case .enqueue(let enqueue): self.add(enqueue)
        case .grant(let path, _): self.add(path)
        case .turn(let turn): self.add(turn)
        case .enqueueAndTurn(let enqueue, _, let turn):
            self.add(enqueue)
            self.add(turn)
        case .fail(let failure):
            self.add(failure.path)
            self.add(consumed: failure.consumption.key)
            switch failure.disposition {
            case .retry, .unburied, .expired(wasTried: true): break
            case .deadLetter, .unheardError, .keptDeadLetter:
                self.add(PartitionKeys.message(failure.path, failure.consumption.offset))
            case .expired(wasTried: false):
                if let key = failure.consumption.key { self.freed.append(PartitionKeys.idempotencyKey(key)) }
            }
            self.add(failure.outbox)
        case .release(let release): self.add(release.path)
        case .tidy(let path, let tidying):
            self.add(path)
            guard case .timers(let names, _) = tidying else { break }
            for name in names { self.add(PartitionKeys.timer(path, .named(name))) }
        case .deliver(let delivery): for letter in delivery.letters { self.add(letter) }
        case .outboxAck, .openSession, .deadLetters(.purge): break
        case .deadLetters(.purgeClosing(_, let closings)): self.add(closings)
        case .timerFired(let fired):
            self.add(fired.path)
            self.add(PartitionKeys.timer(fired.path, fired.timer))
            if fired.timer == .savedExpiry { self.add(PartitionKeys.pieceIndex(of: fired.path)) }
            guard let ending = fired.ending else { break }
            self.add(consumed: ending.key)
            self.add(ending.outbox)
        case .deadLetters(.replay(let path, let numbers)):
            self.add(path)
            for number in numbers { self.add(PartitionKeys.deadLetterBody(number)) }
        }
    }

    private mutating func add(_ enqueue: Enqueue) {
        self.add(enqueue.letter)
        guard let key = enqueue.letter.envelope.message.idempotency else { return }
        if let slot = enqueue.letter.envelope.slot {
            self.add(PartitionKeys.idempotencyKey(slot.record))
            self.slots.append(slot)
            guard self.hasKeysFromBeforeSlots else { return }
        }
        self.add(PartitionKeys.idempotencyKey(key))
        self.claimed.append(key)
    }

    private mutating func add(_ letter: Letter) {
        self.add(letter.path)
        if let life = letter.envelope.calledLife { self.add(PartitionKeys.endedLife(life, of: letter.path)) }
        guard letter.notBefore != nil else { return }
        self.add(PartitionKeys.timer(letter.path, .delayed(letter.envelope.message.id)))
    }

    private mutating func add(_ letters: [OutgoingLetter]) {
        for letter in letters where letter.destination == self.partition { self.add(letter.letter) }
    }

    private mutating func add(consumed key: Fingerprint?) {
        guard let key else { return }
        self.add(PartitionKeys.idempotencyKey(key))
        self.consumed.append(key)
    }

    private mutating func add(_ turn: Turn) {
        self.add(turn.path)
        for key in turn.keysOfLife { self.add(key) }
        for consumption in turn.consumed { self.add(consumed: consumption.key) }
        if case .reads(let reads) = turn.basis {
            for read in reads { self.add(PartitionKeys.value(turn.path, read.key)) }
        }
        for change in turn.timers { self.add(PartitionKeys.timer(turn.path, .named(change.name))) }
        self.add(turn.outbox)
    }
}
