package import MeshAPI
package import MeshCore
internal import MeshJournal
package import MeshWorkers

/// Counts the open runs of each agent, version and deployed version.
package struct OpenRuns: PartitionQuery {
    package struct Count: Codable, Sendable {
        package var agent: String
        package var version: String?
        package var open = 0
        package var stalled = 0
        package var release: ReleaseID?
    }

    package static let serviceName = "open-runs"

    /// Only the descendants of this run count.
    private var ancestor: String?

    package init(below ancestor: String? = nil) { self.ancestor = ancestor }

    package func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> [Count] {
        var counts: [Count] = []
        for prefix in RunLists.Shelf.allCases.map({ $0.prefix(of: RunLists.openList) }) {
            try await mesh.forEachEntry(prefix: prefix, in: partition, pageSize: 1_024) { _, value in
                let entry = try JSON.decode(IndexEntry.self, from: value)
                if let ancestor = self.ancestor, entry.parent != ancestor,
                    entry.above?.contains(RunParent.mark(ofAncestor: ancestor)) != true
                {
                    return
                }
                let stalled = entry.isStalled == true ? 1 : 0
                counts.append(
                    Count(agent: entry.agent, version: entry.version, open: 1, stalled: stalled, release: entry.release)
                )
            }
        }
        return self.merge([counts])
    }

    package func merge(_ results: [[Count]]) -> [Count] {
        var sums: [[String?]: Count] = [:]
        for count in results.joined() {
            let name = [count.agent, count.version, count.release?.description]
            let zero = Count(agent: count.agent, version: count.version, release: count.release)
            sums[name, default: zero].open += count.open
            sums[name, default: zero].stalled += count.stalled
        }
        return Array(sums.values)
    }
}
