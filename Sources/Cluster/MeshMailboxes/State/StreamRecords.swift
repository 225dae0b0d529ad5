public import MeshCore

/// The numbers of the messages to one other partition. They are given when a turn is applied, so there are no gaps.
public struct OutboxStream: Hashable, Sendable {
    /// Which numbering this is; a partition that lost its own begins another.
    public var stream: UInt32
    /// The number that the next message gets; the first is 1.
    public var next: UInt64 = 1
    /// The destination has committed those up to here.
    public var acknowledged: UInt64 = 0
    /// The total size of all records since the numbering began, and of those up to the last acknowledged one.
    var bytesSent: UInt64 = 0
    var bytesAcknowledged: UInt64 = 0

    public init(stream: UInt32) { self.stream = stream }

    /// What waits.
    public var count: UInt64 { self.next - 1 - self.acknowledged }
    public var byteCount: UInt64 { self.bytesSent - self.bytesAcknowledged }
}

/// What has come from one other partition: everything below `expects`. Repeats are known by that, for ever.
public struct InboxStream: Hashable, Sendable {
    public var stream: UInt32
    public var expects: UInt64 = 1
    /// How often the source began another numbering: each time something may be missing.
    public var restarts: UInt32 = 0

    public init(stream: UInt32, restarts: UInt32 = 0) {
        self.stream = stream
        self.restarts = restarts
    }
}

extension OutboxStream {
    public func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(self.stream)
        writer.write(self.next)
        writer.write(self.acknowledged)
        writer.write(self.bytesSent)
        writer.write(self.bytesAcknowledged)
        return writer.bytes
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.stream = try reader.read()
        self.next = try reader.read()
        self.acknowledged = try reader.read()
        self.bytesSent = try reader.read()
        self.bytesAcknowledged = try reader.read()
        guard self.acknowledged < self.next, self.bytesAcknowledged <= self.bytesSent else {
            throw WireError(.invalidValue, at: 0)
        }
        try reader.end()
    }
}

extension InboxStream {
    public func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(self.stream)
        writer.write(self.expects)
        writer.write(self.restarts)
        return writer.bytes
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.stream = try reader.read()
        self.expects = try reader.read()
        self.restarts = try reader.read()
        try reader.end()
    }
}

/// A message in the outbox.
public struct OutboxRecord: Hashable, Sendable {
    /// The total size of the stream's records since the numbering began, including this one.
    /// An acknowledgement carries it, so that the sizes of the removed records need not be summed.
    public var bytesThrough: UInt64
    public var letter: Letter

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.bytesThrough = try reader.read()
        self.letter = try reader.letter()
        try reader.end()
    }

    /// The bytes of the record, and with them its place in the sum.
    static func encode(_ letter: Letter, after bytesBefore: UInt64) -> (record: [UInt8], bytesThrough: UInt64) {
        var writer = WireWriter()
        writer.write(letter)
        let through = bytesBefore + 8 + UInt64(writer.count)
        var record = WireWriter()
        record.bytes.reserveCapacity(8 + writer.count)
        record.write(through)
        record.bytes.append(contentsOf: writer.bytes)
        return (record.bytes, through)
    }
}
