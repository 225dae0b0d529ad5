package import MeshAPI
package import MeshCore
internal import MeshJournal
internal import MeshMailboxes
internal import MeshRaft
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

/// Reads the records of runs, and the starts of their inputs, from storage. A run's actor would load its journal first.
package struct RunRows: PartitionQuery {
    package struct Row: Codable, Sendable {
        package var id: String
        var record: RunRecord
        var input: JSONValue
    }

    package static let serviceName = "run-rows"

    private var ids: [UInt16: [String]]

    package init(of ids: [String], in placement: Placement) {
        self.ids = Dictionary(grouping: ids) { placement.partition(of: SystemPath.run($0)).index }
    }

    package var partitions: Set<UInt16>? { Set(self.ids.keys) }

    package func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> [Row] {
        let ids = self.ids[partition.index] ?? []
        let reads = ids.flatMap { id in
            [RunActor.recordKey, SegmentedLog.key(0)].map {
                StateRead.key(PartitionKeys.value(SystemPath.run(id), Array($0.utf8)))
            }
        }
        let values = try await mesh.stored(reads, in: partition).map {
            try $0.first.map { try StateValue(decoding: $0.value).bytes }
        }
        return try ids.enumerated().compactMap { index, id in
            guard let stored = values[2 * index], let first = values[2 * index + 1],
                case .accepted(let input, _, _) = try JSON.decode(JournalEntry.self, from: first)
            else { return nil }
            var record = try JSON.decode(RunRecord.self, from: stored)
            // An answer must fit into one message between nodes.
            if let waits = record.open?.waits.byKey {
                record.open?.waits.byKey = waits.filter { $0.key == waits.keys.first }
            }
            return Row(id: id, record: record, input: Preview.of(record.redactor.redact(input.value)))
        }
    }

    package func merge(_ results: [[Row]]) -> [Row] { Array(results.joined()) }
}
