internal import MeshAPI
internal import MeshCore
package import MeshJournal
package import MeshPlacement
package import MeshWorkers

// The workers of a deployed version store no contracts. The switch to their version does that for all of them.
extension WorkerRegistry {
    /// The definitions of a deployed worker's agents and actors.
    package func definitions(of hello: WorkerHello, deployedBy caller: Caller) throws -> [ActorDefinition] {
        if hello.needsVersionGate { try self.mesh.require(.currentFormats, for: WorkerHello.gatedSubject) }
        let specs = try (hello.agents ?? []).map { try self.spec(from: $0, worker: hello.worker, as: caller) }
        return try specs.map(Self.definition)
            + (hello.actors ?? []).map { try self.definition(ofActor: $0, worker: hello.worker, in: nil) }
    }

    /// What a switch stores in place of a definition. A pinned agent stays unless the new code has its version.
    package func keepingPin(_ definition: ActorDefinition) throws -> ActorDefinition {
        if case .named(WorkerActorSpec.kind, _) = definition.handler {
            return self.remembering(definition, in: definition, isNew: true)
        }
        guard case .named(Self.kind, let bytes) = definition.handler,
            let stored = self.storedSpec(of: ActorDefinition.name(inKey: definition.name)), let pinned = stored.pinned
        else { return definition }
        var spec = try JSON.decode(FunctionSpec.self, from: bytes)
        spec.pinned = pinned
        return try Self.definition(of: spec.version == pinned ? spec : stored)
    }

    /// Stores the contract of the latest deployed version that declares `version`, or of the current one.
    func pin(_ agent: String, of project: Project, to version: String?) async throws {
        let store = ReleaseStore(mesh: self.mesh)
        var declared: Set<String> = []
        for each in project.history {
            guard let stored = try await store.manifest(of: project.release(each.name))?.agents[agent],
                stored.kind == Self.kind
            else { continue }
            var spec = try JSON.decode(FunctionSpec.self, from: stored.spec.utf8)
            spec.pinned = version
            if version == nil || version == spec.version { return try await self.apply([Self.definition(of: spec)]) }
            if let given = spec.version { declared.insert(given) }
        }
        throw MeshError(
            .invalidArgument, "no deploy of \(project.name) has \(agent) at the version '\(version?.prefix(64) ?? "")'",
            hint: declared.isEmpty
                ? "give the agent a version, or run 'meshnode rollback \(project.name)'"
                : "deployed are: \(declared.sorted().joined(separator: ", "))")
    }

    /// `attached` counts only this node's processes.
    func load(of worker: ReleaseID) -> Load {
        let workers = self.hub.workers.filter { $0.release == worker }
        let waiting = self.hub.waiting[.deployed(worker: worker.description)] ?? 0
        let hasActors = workers.contains { $0.activations > 0 }
        let runs = workers.reduce(waiting) { $0 + $1.busy }
        return Load(
            runs: runs, depth: runs + (hasActors ? 1 : 0),
            attached: workers.count { !$0.draining && $0.node == self.mesh.name(of: self.mesh.localNode) },
            isKnown: true)
    }
}
