import MeshCore
import MeshMailboxes
import Testing

/// Idempotency keys of the form `~CLIENT.SLOT.NUMBER`.
@Suite struct SlotTests {
    private static let client = "0123456789abcdef0123456789abcdef"
    private static let hour: UInt32 = 3_600_000

    private func message(
        _ id: UInt64, number: Int, slot: Int = 0, to text: String = "/a/1", isSupported: Bool = true
    ) throws -> Enqueue {
        let key = "~\(Self.client).\(slot).\(number)"
        var letter = letter(id, to: text)
        letter.envelope.message.idempotency = Fingerprint(ofKey: key, path: letter.path)
        letter.envelope.assign(try #require(KeySlot(key: key, path: letter.path)), isSupported: isSupported)
        letter.markWithheldSlot()
        return Enqueue(letter, bodyFingerprint: Fingerprint(high: 8, low: 0))
    }

    private func end(
        _ enqueue: Enqueue, at offset: UInt64, _ disposition: Failure.Disposition, outcome: Outcome = .reply([1])
    ) -> PartitionCommand {
        let envelope = enqueue.letter.envelope
        let consumption = Consumption(
            offset: normal(offset), byteCount: UInt32(envelope.encodedByteCount), id: envelope.message.id,
            key: envelope.slot?.record, outcome: outcome)
        return .fail(
            Failure(
                path: enqueue.letter.path, token: nil, consumption: consumption, reason: "test",
                disposition: disposition))
    }

    @Test("only the exact form names a slot") func form() {
        for rest in ["0.1", "65535.9007199254740991"] {
            #expect(KeySlot(key: "~\(Self.client).\(rest)", path: path("/a")) != nil)
        }
        for rest in ["0.0", "00.1", "0.01", "65536.1", "0.9007199254740992", "0.+1", "0.", ".1", "0", "0.1.1", "0.1/2"]
        {
            #expect(KeySlot(key: "~\(Self.client).\(rest)", path: path("/a")) == nil, "\(rest)")
        }
        for client in [Self.client, "~" + Self.client.uppercased(), "~" + String(Self.client.dropLast()), "~", ""] {
            #expect(KeySlot(key: "\(client).0.1", path: path("/a")) == nil, "\(client)")
        }
    }

    @Test("a slot has one record, which an earlier message does not change") func oneRecord() throws {
        var partition = TestPartition()
        let (first, second) = (try self.message(1, number: 1), try self.message(2, number: 5, to: "/a/2"))
        try partition.apply([.enqueue(first), .enqueue(second)])
        try partition.replica.restart()
        try partition.apply([self.end(first, at: 0, .keptDeadLetter)])
        #expect(try partition.apply(.enqueue(first)) == .enqueue(.slotReused))
        #expect(try partition.apply(.enqueue(second)) == .enqueue(.duplicate(of: id(2), .waiting)))
        let long = Outcome.reply([UInt8](repeating: 7, count: 5_000))
        try partition.apply([self.end(second, at: 0, .expired(wasTried: true), outcome: long)])
        #expect(try partition.apply(.enqueue(second)) == .enqueue(.duplicate(of: id(2), .finished(long))))
        try partition.apply([.enqueue(self.message(3, number: 6))])
        #expect(partition.replica.disk.range([PartitionKeys.Kind.idempotencyKey.rawValue]).count == 1)
        #expect(partition.replica.disk.range([PartitionKeys.Kind.longReply.rawValue]).isEmpty)
    }

    @Test("a message that has expired untried may come again, and those before it may not") func freed() throws {
        var partition = TestPartition()
        let second = try self.message(1, number: 2)
        try partition.apply([.enqueue(second), self.end(second, at: 0, .expired(wasTried: false))])
        #expect(try partition.apply(.enqueue(self.message(2, number: 1))) == .enqueue(.slotReused))
        #expect(try partition.apply(.enqueue(self.message(3, number: 2))) == .enqueue(.accepted(normal(1))))
    }

    @Test("a record is kept for a day after its last use, and then leaves the disk") func retention() throws {
        var partition = TestPartition()
        for number in 1...60 {
            try partition.apply([.enqueue(self.message(UInt64(number), number: number))], elapsed: Self.hour / 2)
        }
        try partition.apply([], elapsed: 24 * Self.hour - 1)
        for _ in 0..<30 { try partition.apply([]) }
        #expect(try partition.apply(.enqueue(self.message(61, number: 59))) == .enqueue(.slotReused))
        try partition.apply([], elapsed: Self.hour + 1)
        #expect(partition.replica.state.totals.idempotencyKeys == 0)
        #expect(partition.replica.disk.range([PartitionKeys.Kind.idempotencyKey.rawValue]).isEmpty)
        #expect(try partition.apply(.enqueue(self.message(62, number: 1))) == .enqueue(.accepted(normal(60))))
    }

    @Test("neither a slot in use nor a new one is looked up") func noReads() throws {
        var partition = TestPartition()
        try partition.apply([.enqueue(self.message(1, number: 1))])
        try partition.apply([])
        let entry = partition.log.entry([
            .enqueue(try self.message(2, number: 2)), .enqueue(try self.message(3, number: 1, slot: 1)),
        ])
        let missing = partition.replica.state.missing(for: [entry])
        #expect(missing.isEmpty)
    }

    @Test("a message has one effect on both sides of the version gate") func gate() throws {
        var partition = TestPartition()
        let early = try self.message(1, number: 1, isSupported: false)
        try partition.apply([.enqueue(early)])
        let original = early.letter.envelope.message.id
        #expect(
            try partition.apply(.enqueue(self.message(2, number: 1))) == .enqueue(.duplicate(of: original, .waiting)))
        #expect(try partition.apply(.enqueue(self.message(3, number: 2))) == .enqueue(.accepted(normal(1))))
        #expect(
            try partition.apply(.enqueue(self.message(4, number: 2, isSupported: false))) == .enqueue(.slotRequired))
    }
}
