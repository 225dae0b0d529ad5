import MeshCore
import MeshMailboxes
import Testing

@Suite("A partition with a damaged or missing record does not end the process")
struct DamagedRecordTests {
    private static let key = PartitionKeys.idempotencyKey(Fingerprint(high: 9, low: 1))

    private func fail(_ disposition: Failure.Disposition) -> PartitionCommand {
        .fail(
            Failure(
                path: path("/a"), token: nil, consumption: consume(0, id: 1, key: 1), reason: "",
                disposition: disposition))
    }

    /// A partition whose actor `/a` has one message, with an idempotency key.
    private func partition() throws -> TestPartition {
        var partition = TestPartition()
        try partition.apply([.enqueue(keyed(1, key: 1))])
        return partition
    }

    private func bytes(of number: UInt64) -> [UInt8] {
        var writer = WireWriter()
        writer.write(number)
        return writer.bytes
    }

    @Test("a missing message is reported") func message() throws {
        var partition = try self.partition()
        partition.replica.disk[PartitionKeys.message(path("/a"), normal(0))] = nil
        #expect(throws: WireError.self) { try partition.apply([self.fail(.deadLetter)]) }
    }

    @Test("a missing body of a dead letter is reported") func deadLetterBody() throws {
        var partition = try self.partition()
        try partition.apply([self.fail(.deadLetter)])
        partition.replica.disk[PartitionKeys.deadLetterBody(1)] = nil
        #expect(throws: WireError.self) { try partition.apply([.deadLetters(.replay(path("/a"), [1]))]) }
    }

    @Test("a dead letter with a number that is yet to be given is reported") func deadLetterNumber() throws {
        var partition = try self.partition()
        try partition.apply([self.fail(.deadLetter)])
        let record = try #require(partition.replica.disk[PartitionKeys.deadLetter(1)])
        partition.replica.disk[PartitionKeys.deadLetter(2)] = record
        #expect(throws: WireError.self) { try partition.replica.restart() }
    }

    @Test("a missing page of idempotency keys is reported") func page() throws {
        var partition = try self.partition()
        partition.replica.disk[PartitionKeys.keyPage(0)] = nil
        #expect(throws: WireError.self) { try partition.apply([enqueue(2)]) }
    }

    @Test("an idempotency key that names no page is freed all the same") func keyWithoutPage() throws {
        var partition = try self.partition()
        var record = try IdempotencyRecord(decoding: try #require(partition.replica.disk[Self.key]))
        record.page = 77
        partition.replica.disk[Self.key] = record.encoded()
        #expect(try partition.apply(self.fail(.expired(wasTried: false))) == .failure(.expired, outbox: []))
        #expect(partition.replica.disk[Self.key] == nil)
    }

    @Test("a session whose id is stored already is not opened") func session() throws {
        var partition = try self.partition()
        let next = SessionID(incarnation: partition.log.incarnation, index: partition.log.last + 1, command: 0)
        partition.replica.disk[PartitionKeys.session(next)] = self.bytes(of: 0) + self.bytes(of: 0)
        try partition.replica.restart()
        #expect(try partition.apply(.openSession) == .session(nil))
    }

    @Test("totals that would begin mailboxes at the last offset are reported") func floor() throws {
        var partition = try self.partition()
        let totals = try #require(partition.replica.disk[PartitionKeys.totals])
        partition.replica.disk[PartitionKeys.totals] = totals.dropLast(8) + self.bytes(of: MailboxOffset.numberMax)
        #expect(throws: WireError.self) { try partition.replica.restart() }
    }

    @Test("a mailbox at the last offset is reported") func lane() throws {
        func record(at number: UInt64) -> [UInt8] {
            // The empty record ends with its numbers of lanes and of trials.
            var bytes = Array(ActorRecord().encoded().dropLast(2))
            bytes += [1, Envelope.Priority.normal.rawValue]
            for field in [number, number, 0] { bytes += self.bytes(of: field) }
            return bytes + [0, 0, 0]
        }
        #expect(try ActorRecord(decoding: record(at: 5)).lanes.map(\.next) == [5])
        #expect(throws: WireError.self) { try ActorRecord(decoding: record(at: MailboxOffset.numberMax)) }
    }
}
