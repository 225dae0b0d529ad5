/// A message as its mailbox holds it.
public struct Message: Hashable, Sendable {
    public static let bodyBytesMax = 1 << 20
    /// The maximum size of `sender`. A message from an actor has the actor's path as its sender.
    public static let senderBytesMax = ActorPath.bytesMax
    public static let idempotencyKeyBytesMax = 255

    public var id: MessageID
    public var sender: String
    public var body: [UInt8]
    /// Wall clock of the owner in milliseconds since 1970; past it the message is not run. Nil is never.
    public var deadline: UInt64?
    /// Stands for its idempotency key, if it came with one.
    public var idempotency: Fingerprint?

    public init(
        id: MessageID, sender: String = "", body: [UInt8], deadline: UInt64? = nil, idempotency: Fingerprint? = nil
    ) {
        self.id = id
        self.sender = sender
        self.body = body
        self.deadline = deadline
        self.idempotency = idempotency
    }

    /// What it costs in memory, roughly.
    public var byteCount: Int { self.body.count + self.sender.utf8.count + 96 }

    public func isExpired(at wallClock: UInt64) -> Bool { self.deadline.map { $0 <= wallClock } ?? false }
}

// On disk: version, flags, id, [deadline], [fingerprint], sender, body.
extension Message {
    @usableFromInline static let formatVersion: UInt8 = 1

    public func encoded() -> [UInt8] {
        var writer = WireWriter(capacity: self.encodedByteCount)
        self.write(to: &writer, body: self.body)
        return writer.bytes
    }

    /// The number of bytes that `encoded()` returns.
    package var encodedByteCount: Int {
        2 + 16 + (self.deadline == nil ? 0 : 8) + (self.idempotency == nil ? 0 : 16) + 2 + self.sender.utf8.count
            + 4 + self.body.count
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self = try Message.read(from: &reader)
        try reader.end()
    }

    @inlinable public func write(to writer: inout WireWriter, body: some Collection<UInt8>) {
        writer.write(Self.formatVersion)
        writer.write((self.deadline == nil ? 0 : 1) | (self.idempotency == nil ? 0 : 2) as UInt8)
        writer.write(self.id)
        if let deadline = self.deadline { writer.write(deadline) }
        if let idempotency = self.idempotency { writer.write(idempotency) }
        writer.write(text: self.sender)
        writer.write(bytes: body)
    }

    package static func read(from reader: inout WireReader) throws(WireError) -> Message {
        let start = reader.offset
        guard try reader.read(UInt8.self) == Self.formatVersion else {
            throw WireError(.unsupportedVersion, at: start)
        }
        let flags = try reader.read(UInt8.self)
        guard flags & ~3 == 0 else { throw WireError(.invalidValue, at: start + 1) }
        let id = try reader.messageID()
        let deadline = flags & 1 == 0 ? nil : try reader.read(UInt64.self)
        let idempotency = flags & 2 == 0 ? nil : try reader.fingerprint()
        let sender = try reader.text(limit: Self.senderBytesMax)
        let body = try reader.bytes(limit: Self.bodyBytesMax)
        return Message(id: id, sender: sender, body: body, deadline: deadline, idempotency: idempotency)
    }
}
