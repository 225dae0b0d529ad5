public import MeshCore

/// Several messages of one sender to one actor that enter its mailbox together: next to each other, all or none.
///
/// On its way a batch is one message, whose body holds theirs: it is routed, committed, acknowledged and repeated as one. The
/// mailbox takes it apart, so that no actor ever sees it.
public enum MessageBatch {
    public static let countMax = 1_000

    // Their number u16; of each the length u32 and the body.

    /// The body of a message of the kind `batch`.
    public static func body(of bodies: some Collection<some Collection<UInt8>>) throws(MeshError) -> [UInt8] {
        guard 1...Self.countMax ~= bodies.count else {
            throw MeshError(
                .invalidArgument,
                bodies.isEmpty ? "there is no message in the batch" : "a batch has at most \(Self.countMax) messages",
                hint: bodies.isEmpty ? "" : "send several batches")
        }
        var writer = WireWriter(capacity: bodies.reduce(2) { $0 + 4 + $1.count })
        writer.write(UInt16(bodies.count))
        for body in bodies { writer.write(bytes: body) }
        return writer.bytes
    }

    /// How many messages a body is that was checked.
    public static func count(in body: [UInt8]) -> Int { Int(body[0]) << 8 | Int(body[1]) }

    /// Whoever takes a batch apart relies on this.
    static func check(_ body: [UInt8]) throws(WireError) {
        var reader = WireReader(body.raw)
        let count = try reader.count(limit: Self.countMax)
        guard count > 0 else { throw WireError(.invalidValue, at: 0) }
        for _ in 0..<count { _ = try reader.span(Int(try reader.read(UInt32.self))) }
        try reader.end()
    }
}

extension Envelope {
    /// The messages of a batch as their mailbox holds them. Their ids count on from its own.
    func encodedMessages() -> [[UInt8]] {
        let bodies = self.message.body
        var each = self
        each.kind = .tell
        (each.message.idempotency, each.slot) = (nil, nil)
        each.message.body = []
        let emptyByteCount = each.encodedByteCount
        var records: [[UInt8]] = []
        records.reserveCapacity(MessageBatch.count(in: bodies))
        var start = 2
        while start < bodies.count {
            let length = bodies[start..<start + 4].reduce(0) { $0 << 8 | Int($1) }
            var writer = WireWriter(capacity: emptyByteCount + length)
            writer.write(each, body: bodies[start + 4..<start + 4 + length])
            records.append(writer.bytes)
            each.message.id.low &+= 1
            start += 4 + length
        }
        return records
    }
}
