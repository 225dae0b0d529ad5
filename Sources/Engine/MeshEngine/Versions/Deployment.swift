internal import MeshAPI
package import MeshJournal
package import MeshWorkers

/// What an agent's stored contract says about its versions.
package struct Deployment: Sendable {
    /// The version of the contract itself.
    package var code: WorkerVersion
    /// The given versions, in the order in which the mesh first saw them.
    package var seen: [String]
    package var pinned: String?
    /// A run waits for a worker of its version.
    var waits: Bool

    /// The given version that gets new runs. Nil if none is attached.
    package func current(among attached: [WorkerVersion]) -> String? {
        let given = attached.compactMap(\.version)
        return self.pinned.flatMap { given.contains($0) ? $0 : nil } ?? self.seen.last(where: given.contains)
            ?? given.max()
    }
}

extension Engine {
    package func agent(_ name: String) -> Agent? { try? self.catalog.current(name, in: self.mesh)?.agent }

    package func deployment(of agent: String) -> Deployment? { self.agent(agent)?.deployment }

    /// The workers that may execute a run now.
    package func route(of agent: String, _ need: RunWork.Need?) -> AgentRoute {
        var route = AgentRoute(agent)
        let attached = self.workers?.versions(of: agent) ?? []
        let need = need ?? RunWork.Need()
        route.suspicion = need.suspicion ?? 0
        if need.release == nil, let version = need.version,
            need.hasBegun == true || need.isInherited == true || attached.isEmpty,
            !attached.contains(where: { $0.name == version }),
            self.workers?.retiredVersions(of: agent).contains(where: { $0.name == version }) == true
                || self.workers?.oldCode.awaited[agent]?.contains(version) == true
        {
            route.version = version
            return route
        }
        let deployed = self.mesh.definition(named: AgentCatalog.key(of: agent))?.release
        if let release = need.release {
            route.release = release
        } else if !attached.contains(where: { $0.name == need.version }),
            let adopter = self.adopter(of: agent, at: need.version)
        {
            route.release = adopter
        } else if let version = need.version,
            attached.contains(where: { $0.name == version }) || need.waits == true
                || need.hasBegun == true && self.deployment(of: agent)?.waits == true
        {
            route.version = version
            route.isShared = need.hasBegun != true && need.isInherited != true
            if attached.contains(WorkerVersion(version: version, source: need.source)) { route.source = need.source }
        } else if deployed?.worker != nil {
            route.release = deployed
        } else if attached.contains(where: { $0.version != nil }) {
            route.version = self.deployment(of: agent)?.current(among: attached)
            route.isShared = true
        }
        return route
    }

    package func route(for request: RunRequest) -> AgentRoute { self.route(of: request.agent, request.need) }
}
