internal import MeshCore
internal import MeshRaft

/// A message that is refused, unless its idempotency key belongs to one that was accepted.
struct RefusedRequest: Sendable {
    static let countMax = 1_024

    var id: MessageID
    var path: ActorPath
    var key: Fingerprint
    var body: Fingerprint
    var error: MeshError

    /// Reads the record and the long reply of each key.
    static func reads(for requests: [RefusedRequest]) -> [StateRead] {
        requests.flatMap { [.key(PartitionKeys.idempotencyKey($0.key)), .key(PartitionKeys.longReply($0.key))] }
    }

    /// Decodes the answers of `reads(for:)`.
    static func records(in answers: [[StorageEntry]]) -> [IdempotencyRecord?] {
        (0..<answers.count / 2).map { place in
            var record = answers[2 * place].first.flatMap { try? IdempotencyRecord(decoding: $0.value) }
            if let reply = answers[2 * place + 1].first { record?.outcome = .reply(reply.value) }
            return record
        }
    }

    /// The record's message may have ended since the read. Returns nil if it has expired, which frees its key.
    func verdict(by record: IdempotencyRecord, over state: PartitionState) -> EnqueueOutcome? {
        let outcome = record.outcome ?? state.outcome(of: record.id)
        if record.outcome == nil, case .failed(let error) = outcome, error.code == .deadlineExceeded { return nil }
        guard record.body == self.body else { return .conflict(with: record.id) }
        return .duplicate(of: record.id, outcome.map { .finished($0) } ?? .waiting)
    }
}
