internal import MeshJournal
internal import Synchronization

/// The records that this node's run actors have stored last, so that the next step of a run need not decode its own.
package final class RecentRecords: Sendable {
    private static let countMax = 512
    private static let bytesMax = 16 << 10

    private let records = Mutex<[String: (stored: [UInt8], record: RunRecord)]>([:])

    package init() {}

    /// Only while the run executes. Decoding derives its other phases from its gates.
    func keep(_ record: RunRecord, of run: String, storedAs bytes: [UInt8]) {
        guard record.open?.claim != nil, bytes.count <= Self.bytesMax else { return }
        self.records.withLock { records in
            if records.count >= Self.countMax { records.removeAll(keepingCapacity: true) }
            records[run] = (bytes, record)
        }
    }

    /// Nil unless the actor has the same bytes, which a turn that did not commit or another leader may have changed.
    func take(of run: String, storedAs bytes: [UInt8]?) -> RunRecord? {
        guard let known = self.records.withLock({ $0.removeValue(forKey: run) }), known.stored == bytes else {
            return nil
        }
        return known.record
    }
}
