internal import MeshAPI
internal import MeshCore
internal import MeshWorkers

/// One version of an agent that workers execute, as the API shows it.
public struct VersionView: Codable, Sendable {
    public var agent: String
    /// Nil for workers and runs that have none.
    @Nullable public var version: String?
    /// It was given, and not derived from the source. Known only for a version that is attached or was seen lately.
    public var given = false
    public var workers = 0
    public var open = 0
    public var stalled = 0
    /// It gets new runs.
    public var current = false
    public var pinned = false
}

/// Counts the open runs of each agent and version.
struct OpenRuns: PartitionQuery {
    struct Count: Codable, Sendable {
        var agent: String
        var version: String?
        var open = 0
        var stalled = 0
    }

    static let serviceName = "open-runs"

    func read(_ partition: Partition, of mesh: any PartitionedMesh) async throws -> [Count] {
        var counts: [Count] = []
        try await mesh.forEachEntry(prefix: RunIndex.openPrefix, in: partition, pageSize: 1_024) { _, value in
            let entry = try JSON.decode(IndexEntry.self, from: value)
            counts.append(
                Count(agent: entry.agent, version: entry.version, open: 1, stalled: entry.isStalled == true ? 1 : 0))
        }
        return self.merge([counts])
    }

    func merge(_ results: [[Count]]) -> [Count] {
        var sums: [[String?]: Count] = [:]
        for count in results.joined() {
            let (name, zero) = ([count.agent, count.version], Count(agent: count.agent, version: count.version))
            sums[name, default: zero].open += count.open
            sums[name, default: zero].stalled += count.stalled
        }
        return Array(sums.values)
    }
}

extension AgentService {
    /// Those that have a worker or an open run, or are pinned.
    public func versions(of agent: String? = nil) async throws -> [VersionView] {
        let counts = Dictionary(grouping: try await self.engine.gather(OpenRuns()), by: \.agent)
        return self.agents().map(\.name).filter { $0 == agent ?? $0 }.flatMap { agent -> [VersionView] in
            guard let deployment = self.engine.deployment(of: agent) else { return [] }
            let (attached, counts) = (self.engine.workers?.versions(of: agent) ?? [], counts[agent] ?? [])
            let current = deployment.current(among: attached)
            let names = Set(attached.map(\.name) + counts.map(\.version) + [deployment.pinned].filter { $0 != nil })
            return names.sorted { $0 ?? "" < $1 ?? "" }.map { name in
                let (workers, count) = (attached.filter { $0.name == name }, counts.first { $0.version == name })
                return VersionView(
                    agent: agent, version: name,
                    given: workers.contains { $0.version != nil } || name.map(deployment.seen.contains) == true,
                    workers: workers.count, open: count?.open ?? 0, stalled: count?.stalled ?? 0,
                    current: workers.contains { $0.version == current ?? $0.version || $0.version == nil },
                    pinned: name != nil && name == deployment.pinned)
            }
        }
    }
}
