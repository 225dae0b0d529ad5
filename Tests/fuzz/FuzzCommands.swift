import MeshCore
import MeshRaft

@testable import MeshMailboxes

/// The payload of a log entry, as a leader that lies or is damaged could append it: read and written it is the same, and
/// every replica makes the same of it, however it was batched.
@Sendable func fuzzCommands(_ bytes: [UInt8]) {
    var input = FuzzInput(bytes)
    var one = FuzzReplica()
    var other = FuzzReplica()
    var entries: [LogEntry] = []
    storedRecords(bytes)
    while !input.isAtEnd, entries.count < 16 {
        var payload = input.run()
        // Most inputs would end at the version; a newer one is refused before it gets this far.
        if !payload.isEmpty { payload[0] = CommandBatch.formatVersion }
        do throws(WireError) {
            let batch = try CommandBatch(decoding: payload)
            // Codes of errors that this version does not know are read as another one.
            require((try? CommandBatch(decoding: batch.encoded())) == batch, "a batch came back as another")
        } catch {
            // A replica stops at an unknown command, by design.
            if CommandBatch.isFromNewerNode(payload, failingWith: error) { continue }
        }
        entries.append(
            LogEntry(index: LogIndex(entries.count + 1), term: 1, kind: .command, payload: payload))
    }
    // Nothing in one batch is a write, and in no batch it is none.
    guard !entries.isEmpty else { return }
    let together = one.apply(entries)
    let apart = entries.flatMap { other.apply([$0]) }
    require(together == apart, "\(together) in one batch and \(apart) in several")
    require(one.disk == other.disk, "batches leave other bytes")
}

/// What a replica reads from its disk or from a snapshot.
private func storedRecords(_ bytes: [UInt8]) {
    func check<Record: Equatable>(_ decode: ([UInt8]) throws -> Record, _ encode: (Record) -> [UInt8]) {
        guard let record = try? decode(bytes) else { return }
        require((try? decode(encode(record))) == record, "\(record) came back as another")
    }
    check(ActorRecord.init(decoding:)) { $0.encoded() }
    check(DeadLetterRecord.init(decoding:)) { $0.encoded() }
    check(Envelope.init(decoding:)) { $0.encoded() }
    check(IdempotencyRecord.init(decoding:)) { $0.encoded() }
    check(PartitionTotals.init(decoding:)) { $0.encoded() }
    check(PieceIndex.init(decoding:)) { $0.encoded() }
    check(TimerRecord.init(decoding:)) { $0.encoded() }
}

/// A replica and its disk.
private struct FuzzReplica {
    var state = PartitionState(partition: Partition(index: 0))
    var disk: [[UInt8]: [UInt8]] = [:]

    mutating func apply(_ entries: [LogEntry]) -> [EntryOutcome] {
        for key in self.state.missing(for: entries) {
            do { try self.state.learn(key, self.disk[key]) } catch {
                fatalError("what was written is refused: \(error)")
            }
        }
        var batch = StateBatch()
        let outcomes = self.state.apply(entries, into: &batch)
        self.state.flush(into: &batch)
        for change in batch.changes {
            switch change {
            case .put(let key, let value): self.disk[key] = value
            case .delete(let key): self.disk[key] = nil
            case .deletePrefix(let prefix): self.disk = self.disk.filter { !$0.key.starts(with: prefix) }
            }
        }
        return outcomes
    }
}
