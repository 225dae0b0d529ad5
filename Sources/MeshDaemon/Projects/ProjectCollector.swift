internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshPlacement
internal import MeshRuntime
internal import MeshServing
internal import MeshWorkers

/// Scales earlier versions to zero, and deletes the versions and definitions that nothing needs any more.
struct ProjectCollector {
    /// So many of the latest versions stay for a rollback.
    private static let keptCount = 5
    /// In milliseconds. No deletion begins in its second half.
    private static let lease: UInt64 = 30_000
    /// In milliseconds. Runs that began just before a switch may not be counted yet.
    private static let settleTime: UInt64 = 10_000
    private static let period = Duration.seconds(10)

    let service: ProjectService

    private var runtime: Runtime { self.service.runtime }

    /// Every node looks after its own disk, and the first member after the mesh. Runs until the task is cancelled.
    func run(logger: Logger) async {
        while (try? await Task.sleep(for: Self.period)) != nil {
            guard !self.runtime.isPaused, !self.runtime.isCatchingUp,
                let projects = try? Project.all(in: self.runtime.definitionSnapshot)
            else { continue }
            await self.service.installer.tidy()
            let collector = self.runtime.members.first { !self.runtime.takesOnlyAskedWork($0) }
            for project in projects where collector == self.runtime.localNode {
                do { try await self.collect(project.name) } catch {
                    logger.debug(
                        "old versions are collected later",
                        metadata: ["project": "\(project.name)", "reason": "\(error)"])
                }
            }
        }
    }

    func collect(_ name: String) async throws {
        try await self.scale(name)
        try await self.releasePredecessors(of: name)
        let table = self.runtime.definitionSnapshot
        var project = try Project(name, in: table)
        guard !project.isCollecting else { return }
        let (versions, keys) = try await self.garbage(of: project, in: table)
        guard !versions.isEmpty || !keys.isEmpty else { return }
        let until = wallClock() + Self.lease
        project.collectingUntil = until
        // No rollback may choose a version that is half deleted.
        for version in versions { project[version.name]?.deployed = nil }
        guard try await self.service.write(project, seenIn: table) else { return }
        let locked = self.runtime.definitionSnapshot
        do {
            for key in keys {
                try await self.delete(key, holdingLeaseUntil: until)
                project.leftovers.removeAll { $0 == key }
            }
            for version in versions {
                for key in Self.workerKeys(of: version, in: project) {
                    try await self.delete(key, holdingLeaseUntil: until)
                }
                try Self.check(leaseUntil: until)
                try await self.service.store.delete(project.release(version.name))
                project[version.name] = nil
            }
        } catch let error as MeshError where error.isTemporary {
            // The rest follows in the next round.
        }
        guard try Project(name, in: locked).collectingUntil == until else { return }
        project.collectingUntil = nil
        _ = try await self.service.write(project, seenIn: locked)
    }

    /// They may scale to zero again once every open run of the project's agents has a deployed version.
    private func releasePredecessors(of name: String) async throws {
        let table = self.runtime.definitionSnapshot
        let project = try Project(name, in: table)
        guard project.predecessors != nil, !project.isCollecting, wallClock() > project.switched + Self.settleTime
        else { return }
        let plain = try await self.service.engine.gather(OpenRuns()).filter { project.release(of: $0) == nil }
        guard !plain.contains(where: { project.keys.contains(AgentCatalog.key(of: $0.agent)) }) else { return }
        var changed = project
        changed.predecessors = nil
        _ = try await self.service.write(changed, seenIn: table)
    }

    /// Also brings back a worker's definition that someone has changed or deleted.
    private func scale(_ name: String) async throws {
        let table = self.runtime.definitionSnapshot
        let project = try Project(name, in: table)
        var changed: [ActorDefinition] = []
        for version in project.history where version.workers > 0 && !version.isStaged {
            let plan = try await self.placeablePlan(of: version, in: project)
            changed += try plan.workers(of: version, in: project, isActive: project.isActive(version, in: table))
                .filter { table[$0.name]?.definition != $0 }
        }
        if !changed.isEmpty { _ = try await self.service.write(project, with: changed, seenIn: table) }
    }

    /// A worker of an earlier version that no node qualifies for follows the current version's `requires` from then on.
    private func placeablePlan(of version: Project.Version, in project: Project) async throws -> ReleasePlan {
        var plan = try await self.service.installer.plan(of: project.release(version.name))
        guard let current = project.current else { return plan }
        let latest = try await self.service.installer.plan(of: project.release(current)).source.workers
        for (index, worker) in plan.source.workers.enumerated() {
            guard var spec = worker.spec.object, let own = spec["requires"],
                let successor = latest.first(where: { $0.name == worker.name }) ?? latest.first,
                successor.spec["requires"] != own
            else { continue }
            let name = project.release(version.name, worker: index).description
            guard let stored = self.runtime.definition(named: "worker/" + name)?.json else { continue }
            if stored["spec"]?["requires"] == own {
                let state = try await self.service.definitions.serving.explain(name).state
                guard state == "unplaceable" else { continue }
            }
            spec["requires"] = successor.spec["requires"]
            plan.source.workers[index].spec = .object(spec)
        }
        return plan
    }

    private func garbage(of project: Project, in table: MeshPlacement.DefinitionTable) async throws
        -> (versions: [Project.Version], keys: [String])
    {
        let abandoned = project.versions.filter { $0.deployed == nil && !$0.isStaged }
        let schedules = project.leftovers.filter { $0.hasPrefix(ScheduleSpec.keyPrefix) }
        let old = project.history.dropFirst(project.current == nil ? 0 : Self.keptCount)
        guard !old.isEmpty || !project.leftovers.isEmpty, wallClock() > project.switched + Self.settleTime else {
            return (abandoned, schedules)
        }
        let open = Set(try await self.service.engine.gather(OpenRuns()).compactMap { project.release(of: $0) })
        var unused = Set(project.leftovers)
        var needed: Set<String> = []
        for version in project.history {
            let release = project.release(version.name)
            guard open.contains(release) || project.isActive(version, in: table) else { continue }
            needed.insert(version.name)
            unused.subtract(try await self.service.store.manifest(of: release)?.keys ?? [])
        }
        // A leftover can get new work until it is deleted, so the version that has defined it goes a round later.
        let holders = project.leftovers.compactMap { table[$0]?.definition?.deployedVersion }
        let versions = old.filter { !needed.contains($0.name) && !holders.contains($0.name) }
        return (abandoned + versions, unused.union(schedules).sorted())
    }

    private func delete(_ key: String, holdingLeaseUntil until: UInt64) async throws {
        try Self.check(leaseUntil: until)
        guard self.runtime.definition(named: key) != nil else { return }
        if let reservation = try Namespaces(self.runtime).reservation(for: key, deletedBy: .admin) {
            try await self.service.definitions.table.apply([reservation])
        }
        try await self.service.definitions.table.delete(key)
        _ = await self.service.definitions.schedules.update(key)
    }

    private static func check(leaseUntil until: UInt64) throws(MeshError) {
        guard wallClock() + Self.lease / 2 < until else {
            throw MeshError(.deadlineExceeded, "the lease is about to end")
        }
    }

    private static func workerKeys(of version: Project.Version, in project: Project) -> [String] {
        (0..<version.workers).map { "worker/\(project.release(version.name, worker: $0))" }
    }
}

extension ActorDefinition {
    /// The version whose code an agent, an actor or a served model runs.
    fileprivate var deployedVersion: String? {
        if case .exec(let exec) = self.handler { return DeployedPrograms.release(of: exec)?.version }
        let engine = Exec(command: [], directory: self.json?["spec"]?["directory"]?.string)
        let worker = self.json?["worker"]?.string.flatMap { ReleaseID($0) }
        return (self.release ?? worker ?? DeployedPrograms.release(of: engine))?.version
    }
}
