package import MeshAPI
package import MeshCore
internal import MeshJournal

/// Finds the runs whose ids begin with a text, in the keys `r/ID` of their partitions.
package struct RunIDs: PartitionQuery {
    package static let serviceName = "run-ids"
    private static let countMax = 16

    var start: String

    package init(start: String) { self.start = start }

    package func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> [String] {
        let prefix = IndexPrefix.run + self.start
        return try await mesh.entries(prefix: prefix, from: prefix, limit: Self.countMax, in: partition)
            .map { String(decoding: $0.key.dropFirst(IndexPrefix.run.count), as: UTF8.self) }
    }

    package func merge(_ results: [[String]]) -> [String] { Array(results.joined().sorted().prefix(Self.countMax)) }
}
