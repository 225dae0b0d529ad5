package import MeshEngine
internal import MeshJournal
package import MeshRuns
internal import MeshWorkers

/// One version of an agent that workers execute, as the API shows it.
package struct VersionView: Codable, Sendable {
    package var agent: String
    /// Nil for workers and runs that have none.
    @Nullable package var version: String?
    /// It was given, and not derived from the source. Known only for a version that is attached or was seen lately.
    package var given = false
    package var workers = 0
    package var open = 0
    package var stalled = 0
    /// It gets new runs.
    package var current = false
    package var pinned = false
    /// All its open runs belong to a deployed project, so the mesh starts their workers.
    package var deployed: Bool?
}

/// Shows which versions of an agent have workers and open runs.
package struct Versions: CallerService {
    package let service: AgentService

    /// Those that have a worker or an open run, or are pinned.
    package func versions(of agent: String? = nil) async throws -> [VersionView] {
        let counts = Dictionary(grouping: try await self.engine.gather(OpenRuns()), by: \.agent)
        return self.service.agents().map(\.name).filter { $0 == agent ?? $0 }.flatMap { agent -> [VersionView] in
            guard let deployment = self.engine.deployment(of: agent) else { return [] }
            let attached = self.engine.workers?.versions(of: agent) ?? []
            let retired = self.engine.workers?.retiredVersions(of: agent) ?? []
            let counts = counts[agent] ?? []
            let current = deployment.current(among: attached)
            let deployed = (self.engine.workers?.workers ?? []).filter { $0.release != nil && !$0.draining }
                .compactMap { $0.versions?[agent] }
            let isDeployed = self.engine.route(of: agent, nil).release != nil
            var names = Set<String?>(counts.map(\.version)).union((attached + deployed).map(\.name))
            if let pinned = deployment.pinned { names.insert(pinned) }
            return names.sorted { $0 ?? "" < $1 ?? "" }.map { (name: String?) -> VersionView in
                let workers = (attached + deployed).filter { $0.name == name }
                let runs = counts.filter { $0.version == name }
                let isCurrent = workers.contains { $0.version == current ?? $0.version || $0.version == nil }
                return VersionView(
                    agent: agent, version: name,
                    given: workers.contains { $0.version != nil } || name.map(deployment.seen.contains) == true,
                    workers: workers.count + retired.count(where: { $0.name == name }),
                    open: runs.map(\.open).reduce(0, +),
                    stalled: runs.map(\.stalled).reduce(0, +),
                    current: isDeployed ? name == deployment.code.name : isCurrent,
                    pinned: name != nil && name == deployment.pinned,
                    deployed: !runs.isEmpty && runs.allSatisfy { $0.release != nil } ? true : nil)
            }
        }
    }
}
