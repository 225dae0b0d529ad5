public import MeshCore

// kind, priority, flags, [caller], [reply to], [in reply to], [trace], [reference], [callbacks], [slot], message.
extension Envelope {
    /// As its mailbox holds it.
    public func encoded() -> [UInt8] {
        var writer = WireWriter(capacity: self.encodedByteCount)
        writer.write(self)
        return writer.bytes
    }

    /// The number of bytes that `encoded()` returns.
    public var encodedByteCount: Int {
        var count = 3 + self.message.encodedByteCount
        if let caller = self.caller { count += caller.encodedByteCount }
        if let path = self.replyTo { count += 2 + path.description.utf8.count }
        if self.inReplyTo != nil { count += 16 }
        if !self.trace.isEmpty { count += 1 + self.trace.utf8.count }
        if !self.reference.isEmpty { count += 1 + self.reference.utf8.count }
        if self.slot != nil { count += 16 + 8 }
        return count + (self.callbacks?.encodedByteCount ?? 0)
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self = try reader.envelope()
        try reader.end()
    }

    fileprivate enum Flags {
        static let replyTo: UInt8 = 1
        static let inReplyTo: UInt8 = 2
        static let trace: UInt8 = 4
        static let reference: UInt8 = 8
        static let callbacks: UInt8 = 16
        static let slot: UInt8 = 32
        static let caller: UInt8 = 128
        static let all: UInt8 = 63 | caller
    }
}

extension WireWriter {
    mutating func write(_ envelope: Envelope) { self.write(envelope, body: envelope.message.body) }

    mutating func write(_ envelope: Envelope, body: some Collection<UInt8>) {
        self.write(envelope.kind.rawValue)
        self.write(envelope.priority.rawValue)
        var flags: UInt8 = 0
        if envelope.caller != nil { flags |= Envelope.Flags.caller }
        if envelope.replyTo != nil { flags |= Envelope.Flags.replyTo }
        if envelope.inReplyTo != nil { flags |= Envelope.Flags.inReplyTo }
        if !envelope.trace.isEmpty { flags |= Envelope.Flags.trace }
        if !envelope.reference.isEmpty { flags |= Envelope.Flags.reference }
        if envelope.callbacks != nil { flags |= Envelope.Flags.callbacks }
        if envelope.slot != nil { flags |= Envelope.Flags.slot }
        self.write(flags)
        if let caller = envelope.caller { self.write(caller) }
        if let path = envelope.replyTo { self.write(path) }
        if let id = envelope.inReplyTo { self.write(id) }
        if !envelope.trace.isEmpty { self.write(shortText: envelope.trace) }
        if !envelope.reference.isEmpty { self.write(shortText: envelope.reference) }
        if let callbacks = envelope.callbacks { self.write(callbacks) }
        if let slot = envelope.slot {
            self.write(slot.record)
            self.write(slot.number)
        }
        envelope.message.write(to: &self, body: body)
    }

    mutating func write(_ letter: Letter) {
        self.write(letter.path)
        self.write(optional: letter.notBefore)
        self.write(letter.envelope)
    }

    /// A byte that says whether there is one, and the value.
    mutating func write(optional value: UInt64?) {
        self.write((value == nil ? 0 : 1) as UInt8)
        if let value { self.write(value) }
    }
}

extension WireReader {
    mutating func envelope() throws(WireError) -> Envelope {
        let start = self.offset
        guard let kind = Envelope.Kind(rawValue: try self.read()) else { throw WireError(.unknownKind, at: start) }
        let priority = try self.priority()
        let flagsAt = self.offset
        let flags = try self.read(UInt8.self)
        guard flags & ~Envelope.Flags.all == 0 else { throw WireError(.invalidValue, at: flagsAt) }
        let caller = flags & Envelope.Flags.caller == 0 ? nil : try self.caller()
        let replyTo = flags & Envelope.Flags.replyTo == 0 ? nil : try self.actorPath()
        let inReplyTo = flags & Envelope.Flags.inReplyTo == 0 ? nil : try self.messageID()
        let trace = flags & Envelope.Flags.trace == 0 ? "" : try self.writtenText()
        let reference = flags & Envelope.Flags.reference == 0 ? "" : try self.writtenText()
        let callbacks = flags & Envelope.Flags.callbacks == 0 ? nil : try self.callbacks()
        let slot =
            flags & Envelope.Flags.slot == 0 ? nil : KeySlot(record: try self.fingerprint(), number: try self.read())
        let message = try Message.read(from: &self)
        guard slot == nil || message.idempotency != nil else { throw WireError(.invalidValue, at: flagsAt) }
        if kind == .batch { try MessageBatch.check(message.body) }
        var envelope = Envelope(
            message, kind: kind, priority: priority, replyTo: replyTo, inReplyTo: inReplyTo, reference: reference,
            trace: trace)
        (envelope.callbacks, envelope.slot) = (callbacks, slot)
        envelope.caller = caller
        return envelope
    }

    /// One that was written because it is not empty.
    private mutating func writtenText() throws(WireError) -> String {
        let start = self.offset
        let text = try self.shortText()
        guard !text.isEmpty else { throw WireError(.invalidValue, at: start) }
        return text
    }

    private mutating func priority() throws(WireError) -> Envelope.Priority {
        let start = self.offset
        guard let priority = Envelope.Priority(rawValue: try self.read()) else {
            throw WireError(.unknownKind, at: start)
        }
        return priority
    }

    mutating func letter() throws(WireError) -> Letter {
        let path = try self.actorPath()
        let notBefore = try self.optional()
        return Letter(path, try self.envelope(), notBefore: notBefore)
    }

    mutating func mailboxOffset() throws(WireError) -> MailboxOffset {
        let start = self.offset
        let offset = MailboxOffset(rawValue: try self.read())
        guard offset.priority != nil else { throw WireError(.invalidValue, at: start) }
        return offset
    }

    mutating func optional() throws(WireError) -> UInt64? { try self.flag() ? try self.read(UInt64.self) : nil }

}
