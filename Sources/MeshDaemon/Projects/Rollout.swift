internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshPlacement
internal import MeshRuntime
internal import MeshServing
internal import MeshWorkers
internal import MeshWorkspaces

extension ProjectService {
    func advance(_ change: ProjectSwitch, of name: String, as caller: Caller) async throws -> SwitchProgress {
        let table = self.runtime.definitionSnapshot
        let project = try Project(name, in: table)
        guard project.serial == change.serial, let version = project[change.version] else {
            return try await self.outcome(ofMissed: change, of: name)
        }
        guard !project.isCollecting else { return SwitchProgress(.waiting) }
        var progress: SwitchProgress
        do {
            let plan = try await self.store.plan(of: project.release(version.name))
            progress = try await Rollout(
                service: self, table: table, project: project, version: version, plan: plan, change: change
            )
            .advance(as: caller)
        } catch let error as MeshError where error.isChangedMeanwhile {
            return SwitchProgress(.waiting)
        } catch let error as MeshError where !error.isTemporary && error.accepted == .no {
            progress = SwitchProgress(.failed, [error.description])
        }
        // If one of these fails, the collector does it later.
        if progress.state == .failed { _ = try? await self.change(name) { $0[version.name]?.stagedUntil = nil } }
        if progress.state != .waiting { try? await ProjectCollector(service: self).collect(name) }
        return progress
    }

    /// This node may only be behind, or the answer to the switch may have been lost.
    private func outcome(ofMissed change: ProjectSwitch, of name: String) async throws -> SwitchProgress {
        try await self.runtime.awaitMesh()
        let project = try await self.change(name) { project in
            if project.serial != change.serial { project[change.version]?.stagedUntil = nil }
        }
        if project.current == change.version { return SwitchProgress(.switched) }
        guard project.serial == change.serial else {
            return SwitchProgress(.failed, ["another deploy or rollback of \(name) came between"])
        }
        guard project[change.version] == nil else { return SwitchProgress(.waiting) }
        return SwitchProgress(.failed, ["the mesh has given up this version; run the command again"])
    }
}

/// One look at a version that is to become the current one.
private struct Rollout {
    let service: ProjectService
    let table: MeshPlacement.DefinitionTable
    let project: Project
    let version: Project.Version
    let plan: ReleasePlan
    let change: ProjectSwitch

    private var release: ReleaseID { self.project.release(self.version.name) }
    private var definitions: MeshDefinitions { self.service.definitions }

    func advance(as caller: Caller) async throws -> SwitchProgress {
        let files = try ReleaseDefinitions(
            self.definitions.read(DefinitionFiles(self.plan.source.files)), of: self.release)
        try self.checkIsFree(files.all)
        guard try await self.keepStaged() else { return SwitchProgress(.waiting) }
        let named = files.all.flatMap { NamedSecrets(in: $0.json ?? .null).variables }
        let question = ReleaseSurvey.Question(
            release: self.release, installs: !files.programs.isEmpty, keys: Set(named + self.plan.source.keys).sorted())
        let answers = await ReleaseSurvey.ask(question, in: self.service.runtime)
        var progress = try await self.progressOfWorkers()
        let notes = InstallerNotes(answers)
        for answer in answers {
            switch answer.installation {
            case .failed(let reason)?: return notes.added(to: SwitchProgress(.failed, ["on \(answer.node): \(reason)"]))
            case .installing?: progress.lines.append("\(answer.node): installing")
            case .installed?, nil: break
            }
        }
        if notes.hasMismatch, !self.change.isRollback {
            return notes.added(to: SwitchProgress(.failed, ["the nodes cannot install what the project asks for"]))
        }
        let hellos = (0..<self.version.workers).compactMap { index in
            answers.flatMap(\.hellos).first { $0.release?.worker == index }
        }
        guard progress.lines.isEmpty, !answers.isEmpty, hellos.count == self.version.workers else {
            return notes.added(to: progress)
        }
        var warnings = progress.warnings + question.warnings(from: answers)
        for program in files.programs where try await !DeployedPrograms.prepared(program).isInstalled {
            warnings.append("'\(program.command[0])' is no program of the project or of this node")
        }
        progress = try await self.commit(files.all, self.contracts(of: hellos, as: caller), of: hellos)
        progress.warnings += warnings + (await self.warningsOfPlainRuns(hellos))
        return notes.added(to: progress)
    }

    /// Names the open runs that are older than their agent's first deploy, and whose code it does not have.
    private func warningsOfPlainRuns(_ hellos: [WorkerHello]) async -> [String] {
        var all: [String: WorkerVersion] = [:]
        for hello in hellos { all.merge(hello.versions) { first, _ in first } }
        let new = all.filter { Project.isPlain($0.key, in: self.table) }
        guard !new.isEmpty else { return [] }
        let fleet = EngineFleet(engine: self.service.engine, hub: self.service.registry.hub)
        guard let counts = try? await fleet.counts() else {
            return ["the open runs of earlier workers could not be counted; 'meshnode workers' shows them"]
        }
        return counts.compactMap { runs -> String? in
            guard runs.release == nil, let code = new[runs.agent], let version = runs.version, version != code.name
            else { return nil }
            return
                "\(runs.agent)@\(version) has \(counted(runs.open, "open run")) from before this project, whose code differs; "
                + "keep a worker of that version running until 'meshnode workers' shows none"
        }.sorted()
    }

    /// Defines the workers and renews the lease. Returns whether both were in place already.
    private func keepStaged() async throws -> Bool {
        let end = wallClock() + ProjectService.lease
        var version = self.version
        if end.distance(to: version.stagedUntil ?? 0).magnitude > ProjectService.lease / 4 {
            version.stagedUntil = end
        }
        var project = self.project
        project[version.name] = version
        let workers = try self.plan.workers(of: version, in: project, isActive: true)
        if project == self.project, workers.allSatisfy({ self.table[$0.name]?.definition == $0 }) { return true }
        guard try await self.service.store.has(.code, of: self.release) else {
            throw MeshError(.conflict, "the code of version \(version.name) is not stored", hint: "deploy it again")
        }
        _ = try await self.service.write(project, with: workers, seenIn: self.table)
        return false
    }

    /// It has no lines once all workers are ready.
    private func progressOfWorkers() async throws -> SwitchProgress {
        var progress = SwitchProgress(.waiting)
        guard self.version.workers > 0 else { return progress }
        let views = try await self.definitions.serving.views()
        for (index, worker) in self.plan.source.workers.enumerated() {
            let name = self.project.release(self.version.name, worker: index).description
            guard let view = views.first(where: { $0.name == name }) else {
                throw MeshPlacement.DefinitionTable.changedMeanwhile
            }
            if let failure = view.failures.first(where: { $0.at >= self.change.began }) {
                let line = "\(worker.name) on \(failure.node): \(failure.reason)"
                return SwitchProgress(.failed, [line] + self.upgradeNotes)
            }
            guard view.state != "unplaceable" else {
                return SwitchProgress(.failed, ["no node can run \(worker.name). \(view.obstacle ?? "")"])
            }
            let replicas = view.replicas.filter { !$0.outdated && $0.state != "stopping" }
            for replica in replicas where replica.state != "ready" {
                progress.lines.append("\(worker.name) on \(replica.node): \(replica.progress ?? "starting")")
            }
            if replicas.isEmpty {
                progress.lines.append("\(worker.name): \(view.obstacle ?? "choosing nodes")")
            } else if let obstacle = view.obstacle {
                progress.warnings.append("\(worker.name) has \(replicas.count) of \(view.min) replicas. \(obstacle)")
            }
        }
        if !progress.lines.isEmpty { progress.lines += self.upgradeNotes }
        return progress
    }

    /// Why a worker may wait or fail in a mixed mesh. No node reports a worker that it refuses, hence the "if".
    private var upgradeNotes: [String] {
        guard self.service.runtime.isUpgrading else { return [] }
        return [
            "the upgrade to \(Daemon.version) is unfinished, so a worker cannot start if it has "
                + "\(WorkerHello.gatedSubject): upgrade the members that 'meshnode status' names"
        ]
    }

    /// A file that imports another's mesh serves that file's agents too. The first worker then gets them.
    private func contracts(of hellos: [WorkerHello], as caller: Caller) throws -> [ActorDefinition] {
        var seen: Set<String> = []
        return try hellos.flatMap { try self.service.registry.definitions(of: $0, deployedBy: caller) }
            .filter { seen.insert($0.name).inserted }
    }

    private func checkIsFree(_ definitions: [ActorDefinition]) throws {
        let others = try Project.all(in: self.table).filter { $0.name != self.project.name }
        for key in definitions.map(\.name) {
            if let other = others.first(where: { $0.keys.contains(key) || $0.leftovers.contains(key) }) {
                throw MeshError(
                    .conflict, "\(key) belongs to the project \(other.name)",
                    hint: "rename it, or update that project with --name \(other.name)")
            }
            if let team = self.table[key]?.definition?.team {
                throw MeshError(.conflict, "\(key) belongs to the namespace \(team)", hint: "rename or delete it")
            }
        }
    }

    /// A renamed actor takes the path of its earlier definition, which a switch can move aside but not delete.
    private func displaced(among leftovers: [String], by definitions: [ActorDefinition]) throws -> [ActorDefinition] {
        try leftovers.compactMap { key in
            guard var old = self.table[key]?.definition, old.kind == ActorDefinition.actorKind,
                definitions.contains(where: { $0.path.overlaps(old.path) })
            else { return nil }
            old.path = try PathPattern("/meshnode-removed/" + key)
            return old
        }
    }

    /// Throws if the switch would hide a stored value, or if a rollback would leave messages waiting. Returns warnings.
    private func checkTakeovers(by contracts: [ActorDefinition]) throws -> [String] {
        let registry = self.service.registry
        guard self.change.isRollback else {
            for contract in contracts { try registry.checkTakeover(by: contract, .deploy) }
            return []
        }
        var problems: [String] = []
        for contract in contracts {
            do {
                if let obstacle = try registry.checkTakeover(by: contract, .rollback) { problems.append(obstacle) }
            } catch let error as MeshError { problems.append(error.message) }
        }
        guard problems.isEmpty || self.change.isForced == true else {
            throw MeshError(
                .conflict, problems.joined(separator: " | "),
                hint: "deploy the earlier code as a new version whose migrate converts the states back, or add --force")
        }
        return problems
    }

    /// Switches the definitions, the actors and the new runs in one entry of the log.
    private func commit(_ files: [ActorDefinition], _ contracts: [ActorDefinition], of hellos: [WorkerHello])
        async throws -> SwitchProgress
    {
        let waits = try self.checkTakeovers(by: contracts)
        let kept = try contracts.map(self.service.registry.keepingPin)
        let schedules = try await self.definitions.contracts.check(kept)
        let own = self.definitions.schedules.signed(files) + kept + schedules
        try self.checkIsFree(own)
        let warnings = try await self.definitions.check(own)
        var manifest = ReleaseManifest(keys: own.map(\.name), agents: [:])
        for agent in (files + contracts).filter(\.isAgent) {
            manifest.agents[ActorDefinition.name(inKey: agent.name)] = StoredAgent(agent)
        }
        if planted(.currentCallees) { manifest.agents = [:] }
        try await self.service.store.put(JSON.encode(manifest), as: .manifest, of: self.release)

        var project = self.project
        if self.change.isRollback, let current = project.current { project[current]?.isRolledBack = true }
        project.noteAdoptions(by: self.version.name, of: hellos, in: self.table)
        project.switchTo(self.version.name, defining: manifest.keys)
        let all = try own + self.displaced(among: project.leftovers, by: own) + [project.definition()]
        let applied = try await self.definitions.table.apply(all, expecting: self.table.digest(around: all))
        for key in manifest.keys { _ = await self.definitions.schedules.update(key) }

        let views = await self.definitions.withWarnings(applied, for: own, adding: warnings)
        var lines = views.filter { $0.change != "unchanged" }.map { "\($0.name) \($0.change)" }
        lines += self.project.keys.filter(project.leftovers.contains).map {
            ActorDefinition.name(inKey: $0) + " removed"
        }
        var progress = SwitchProgress(
            lines.isEmpty && project.serial == self.project.serial ? .unchanged : .switched, lines)
        progress.warnings += waits
        for view in views { progress.warnings += (view.warnings ?? []).map { "\(view.name): \($0)" } }
        for agent in kept where agent.isAgent && agent.release?.whole != self.release {
            let name = ActorDefinition.name(inKey: agent.name)
            progress.warnings.append("\(name) keeps its pinned version until 'meshnode workers unpin \(name)'")
        }
        return progress
    }
}
