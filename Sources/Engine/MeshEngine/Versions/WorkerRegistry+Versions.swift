internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshPlacement
internal import MeshStore
internal import MeshWorkers

// An agent has one stored contract: that of the version that gets its new runs. Only a worker's own node knows the
// worker's contract, so that node stores it when the turn comes to it.
extension WorkerRegistry {
    private static let seenMax = 32
    /// For the news of a worker, which travels apart from its contract.
    private static let settleTime = Duration.milliseconds(300)

    /// Names the given version that gets new runs while it is attached. Nil leaves the choice to the mesh.
    public func pin(_ agent: String, to version: String?) async throws {
        guard var spec = self.storedSpec(of: agent) else {
            throw MeshError(
                .notFound, "no worker has registered an agent '\(agent.prefix(64))'",
                hint: "'meshnode workers' lists them")
        }
        let key = AgentCatalog.key(of: agent)
        if let project = try Project.all(in: self.mesh.allDefinitions).first(where: { $0.keys.contains(key) }) {
            return try await self.pin(agent, of: project, to: version)
        }
        let given = Set(self.hub.versions(of: agent).compactMap(\.version))
        if let version, !given.contains(version) {
            throw MeshError(
                .invalidArgument, "no attached worker has \(agent) at the given version '\(version.prefix(64))'",
                hint: given.isEmpty
                    ? "give the agent a version, and start its worker"
                    : "attached are: \(given.sorted().joined(separator: ", "))")
        }
        spec.pinned = version
        try await self.apply([try Self.definition(of: spec)])
        var backoff = PollBackoff(for: .seconds(5))
        while let stored = self.storedSpec(of: agent)?.deployment,
            stored.pinned != version
                || stored.current(among: self.hub.versions(of: agent)) ?? stored.code.version != stored.code.version,
            try await backoff.wait()
        {}
    }

    /// What to store for a worker with this contract: the contract itself, or the stored one with its version noted.
    ///
    /// - Parameter isNew: the worker is not attached yet. Without a given version it then replaces others of its kind.
    func specToStore(for own: FunctionSpec, isNew: Bool) -> FunctionSpec {
        var (own, stored) = (own, self.storedSpec(of: own.name) ?? own)
        guard stored.release == nil else { return stored }
        let code = own.deployment.code
        if let version = code.version, stored.seen?.contains(version) != true {
            stored.seen = ((stored.seen ?? []) + [version]).suffix(Self.seenMax)
        }
        // The agent stays limited while a team's worker may execute it, even beside other workers.
        stored.team = (isNew ? own.team : nil) ?? stored.team
        own.seen = stored.seen
        own.pinned = stored.pinned
        own.team = stored.team
        let attached = self.hub.versions(of: own.name) + (isNew ? [code] : [])
        let current = stored.deployment.current(among: attached)
        let isServed = attached.contains(stored.deployment.code) && stored.deployment.code.version == current
        return attached.contains(code) && code.version == current && (isNew || !isServed) ? own : stored
    }

    /// Until the task is cancelled.
    func keep(_ contracts: Contracts) async {
        let keys = contracts.agents.map { AgentCatalog.key(of: $0.name) } + contracts.actors.map(\.name)
        func outdated() -> [ActorDefinition] {
            let agents: [ActorDefinition] = contracts.agents.compactMap { own in
                // An agent that was deleted stays deleted.
                guard let stored = self.storedSpec(of: own.name),
                    case let next = self.specToStore(for: own, isNew: false),
                    next.seen != stored.seen || next.deployment.code != stored.deployment.code
                else { return nil }
                return try? Self.definition(of: next)
            }
            return agents + self.outdatedActors(among: contracts.actors)
        }
        var version = self.hub.rosterChanges.version
        var known = [ActorDefinition?]()
        var meshVersion = self.mesh.meshVersion
        while (try? await self.hub.rosterChanges.wait(after: version)) != nil {
            let definitions = keys.map { self.mesh.definition(named: $0) }
            // The end of an upgrade lets a definition store more of what its attached workers have declared.
            let isUpgraded = meshVersion != self.mesh.meshVersion
            let isQuiet = version == self.hub.rosterChanges.version && definitions == known && !isUpgraded
            if isUpgraded { meshVersion = self.mesh.meshVersion }
            version = self.hub.rosterChanges.version
            known = definitions
            guard !isQuiet, !outdated().isEmpty else { continue }
            try? await Task.sleep(for: Self.settleTime)
            // A pin that is set or removed meanwhile must not be overwritten. The next round sees it.
            let (basis, changed) = (self.mesh.allDefinitions, outdated())
            if !changed.isEmpty, !Task.isCancelled { try? await self.update(changed, basis) }
            known = []
        }
    }

    func storedSpec(of agent: String) -> FunctionSpec? {
        guard let stored = self.mesh.definition(named: AgentCatalog.key(of: agent)).flatMap(StoredAgent.init),
            stored.kind == Self.kind
        else { return nil }
        return try? JSON.decode(FunctionSpec.self, from: stored.spec.utf8)
    }
}
