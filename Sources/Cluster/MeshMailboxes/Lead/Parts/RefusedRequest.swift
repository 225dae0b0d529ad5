internal import MeshCore
internal import MeshRaft

/// A message that is refused, unless its idempotency key belongs to one that was accepted.
struct RefusedRequest: Sendable {
    static let countMax = 1_024

    var id: MessageID
    var path: ActorPath
    var key: Fingerprint
    var slot: KeySlot?
    var body: Fingerprint
    var error: MeshError

    /// A message with a slot may have been stored under its key, before the version gate.
    private var recordKeys: [Fingerprint] { [self.key] + (self.slot.map { [$0.record] } ?? []) }

    /// Reads the record and the long reply of each key.
    static func reads(for requests: [RefusedRequest]) -> [StateRead] {
        requests.flatMap(\.recordKeys).flatMap {
            [StateRead.key(PartitionKeys.idempotencyKey($0)), .key(PartitionKeys.longReply($0))]
        }
    }

    /// Decodes the answers of `reads(for:)` into the record that covers each request.
    static func records(of requests: [RefusedRequest], in answers: [[StorageEntry]]) -> [IdempotencyRecord?] {
        var answers = answers[...]
        return requests.map { request in
            let records = request.recordKeys.compactMap { _ -> IdempotencyRecord? in
                var record = answers.popFirst()?.first.flatMap { try? IdempotencyRecord(decoding: $0.value) }
                if let reply = answers.popFirst()?.first { record?.outcome = .reply(reply.value) }
                return record
            }
            return records.first { $0.covers(request.slot) }
        }
    }

    /// The record's message may have ended since the read. Returns nil if it has expired, which frees its key.
    func verdict(by record: IdempotencyRecord, over state: PartitionState) -> EnqueueOutcome? {
        let outcome = record.outcome ?? state.outcome(of: record.id)
        if record.outcome == nil, case .failed(let error) = outcome, error.code == .deadlineExceeded { return nil }
        return record.mismatch(key: self.key, body: self.body)
            ?? .duplicate(of: record.id, record.progress ?? state.progress(of: record.id) ?? .waiting)
    }
}
