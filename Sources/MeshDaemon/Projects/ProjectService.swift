internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshPlacement
internal import MeshRuntime
internal import MeshServices
internal import MeshStore
internal import MeshWorkers
internal import MeshWorkspaces

/// Stages, lists and removes the versions of projects. It keeps nothing in memory, so any node can continue a deploy.
struct ProjectService: ProjectControl {
    /// In milliseconds. The workers of a command that has gone stop after this time.
    static let lease: UInt64 = 40_000
    /// Until the code has arrived, a staged version has no workers and costs nothing.
    private static let uploadLease: UInt64 = 900_000
    private static let versionsMax = 500
    private static let variableBytesMax = 256 << 10

    let engine: Engine
    let registry: WorkerRegistry
    let definitions: MeshDefinitions
    let store: ReleaseStore
    let installer: ReleaseInstaller

    var runtime: Runtime { self.definitions.table.runtime }

    func deploys(of name: String?) async throws -> [DeployView] {
        let projects = try name.map { [try self.existing($0)] } ?? Project.all(in: self.runtime.definitionSnapshot)
        guard !projects.isEmpty else { return [] }
        let counts = try await self.engine.gather(OpenRuns())
        let workers = self.registry.hub.workers
        return projects.flatMap { project in
            (project.versions.filter { $0.deployed == nil && $0.isStaged } + project.history).map { version in
                let release = project.release(version.name)
                var view = DeployView(project: project.name, version: version.name, state: .earlier)
                if version.isRolledBack { view.state = .rolledBack }
                if version.isStaged { view.state = .starting }
                if version.name == project.current { view.state = .current }
                view.deployed = version.deployed.map { wallTime($0) }
                view.workers = workers.count { $0.release?.whole == release }
                for count in counts where project.release(of: count) == release {
                    view.open += count.open
                    view.stalled += count.stalled
                }
                return view
            }
        }
    }

    func stage(_ source: ProjectSource, of name: String) async throws -> ProjectSwitch {
        try await self.runtime.awaitMesh()
        guard source.workers.count <= ReleaseID.workersMax else {
            throw MeshError(
                .tooLarge, "a project has at most \(ReleaseID.workersMax) workers",
                hint: "put its agents into a package")
        }
        let read = try self.definitions.read(DefinitionFiles(source.files))
        let before = try await self.change(name) { _ in }
        // A rollback is not staged here, so it can return to definitions that would be refused as new ones.
        let others = DefinitionFaults.stored(in: self.runtime).filter { !before.keys.contains($0.name) }
        try DefinitionFaults.refuse(read, beside: others)
        let variables = try await self.variables(given: source.variables, of: before)
        try source.checkSecrets(among: variables)
        let programs = try ReleaseDefinitions(read, of: before.release("")).programs
        var plan = ReleasePlan(source: source, programs: programs.compactMap(\.command.first))
        plan.source.variables = nil
        plan.obeysSources = true
        if !variables.isEmpty { plan.sealed = try await Encryption.seal(variables, in: self.runtime) }
        let fresh = Project.Version(name: plan.version, workers: source.workers.count)
        try await self.change(name) { project in
            guard project.versions.count < Self.versionsMax else {
                throw MeshError(
                    .conflict, "open runs keep \(Self.versionsMax) versions of \(name), which is the limit",
                    hint: "'meshnode deploys \(name)' lists them")
            }
            if project[fresh.name]?.deployed == nil, project[fresh.name]?.isStaged != true {
                project[fresh.name] = fresh
            }
            let lease = project[fresh.name]?.deployed == nil ? Self.uploadLease : Self.lease
            project[fresh.name]?.stagedUntil = wallClock() + lease
        }
        let release = before.release(fresh.name)
        try await self.store.put(JSON.encode(plan), as: .plan, of: release)
        var change = ProjectSwitch(version: fresh.name, serial: before.serial)
        change.needsCode = try await !self.store.has(.code, of: release)
        change.variables = variables.keys.sorted()
        change.secrets = source.secrets(among: variables).keys.sorted()
        return change
    }

    func store(code: [UInt8], of name: String, version: String) async throws {
        guard let release = ReleaseID(ReleaseID(project: name, version: version).description),
            try await self.store.plan(of: release).source.code == contentDigest(of: code)
        else { throw MeshError(.invalidArgument, "this archive is not that of version '\(version.prefix(64))'") }
        try await self.store.put(code, as: .code, of: release)
    }

    func stageRollback(of name: String, to wanted: String?) async throws -> ProjectSwitch {
        let project = try await self.change(self.existing(name).name) { _ in }
        let hint = "'meshnode deploys \(name)' lists its versions"
        let found = project.history.filter { version in
            wanted.map { !$0.isEmpty && version.name.hasPrefix($0) }
                ?? (version.name != project.current && !version.isRolledBack)
        }
        guard let version = found.first else {
            let missing = wanted.map { "version '\($0.prefix(64))'" } ?? "earlier version to roll back to"
            throw MeshError(.notFound, "\(name) has no \(missing)", hint: hint)
        }
        if let wanted, found.count > 1 {
            throw MeshError(.invalidArgument, "several versions of \(name) begin with '\(wanted)'", hint: hint)
        }
        var change = ProjectSwitch(version: version.name, serial: project.serial)
        change.isRollback = true
        // A rollback may be the cure for a current version whose variables cannot be read.
        if let current = try? await self.variables(given: nil, of: project),
            let earlier = try? await self.installer.variables(of: project.release(version.name))
        {
            change.reverted = Set(current.keys).union(earlier.keys).filter { current[$0] != earlier[$0] }.sorted()
            let secrets = try await self.store.plan(of: project.release(version.name)).source.secrets(among: earlier)
            change.secrets = secrets.keys.sorted()
        }
        return change
    }

    func remove(_ name: String) async throws {
        try await self.change(self.existing(name).name) { $0.switchTo(nil, defining: []) }
        try? await ProjectCollector(service: self).collect(name)
    }

    /// Changes only the project's record. The result is up to date, also if this node was behind.
    @discardableResult
    func change(_ name: String, _ body: (inout Project) throws -> Void) async throws -> Project {
        var backoff = PollBackoff(for: .seconds(10))
        repeat {
            let table = self.runtime.definitionSnapshot
            var project = try Project(name, in: table)
            guard !project.isCollecting else { continue }
            try body(&project)
            if try await self.write(project, seenIn: table) { return project }
        } while try await backoff.wait()
        throw MeshError(.unavailable, "another change of \(name) is in progress", hint: "try again")
    }

    /// False if one of them has changed since `table` was read.
    func write(_ project: Project, with others: [ActorDefinition] = [], seenIn table: MeshPlacement.DefinitionTable)
        async throws -> Bool
    {
        let all = [try project.definition()] + others
        do { _ = try await self.runtime.apply(all, expecting: table.digest(around: all)) } catch let error as MeshError
            where error.isChangedMeanwhile
        {
            return false
        }
        return true
    }

    private func existing(_ name: String) throws -> Project {
        let all = try Project.all(in: self.runtime.definitionSnapshot)
        guard let project = all.first(where: { $0.name == name }) else {
            throw MeshError(
                .notFound, "there is no project '\(name.prefix(64))'",
                hint: nearest(to: name, among: all.map(\.name)).map { "did you mean '\($0)'?" }
                    ?? "'meshnode deploys' lists them")
        }
        return project
    }

    private func variables(given: [String: String]?, of project: Project) async throws -> [String: String] {
        if let given {
            guard JSON.encode(given).count <= Self.variableBytesMax,
                given.allSatisfy({ !$0.key.isEmpty && !$0.key.contains("=") && !($0.key + $0.value).contains("\0") })
            else {
                throw MeshError(.invalidArgument, "variables need valid names, and have at most 256 KiB in all")
            }
            return given
        }
        guard let current = project.current else { return [:] }
        return try await self.installer.variables(of: project.release(current))
    }
}

extension MeshError {
    var isTemporary: Bool { [.unavailable, .overloaded, .deadlineExceeded].contains(self.code) }

    static func unreadableVariables(of project: String) -> MeshError {
        MeshError(
            .conflict, "the variables of \(project) are unreadable: no member has their key, as after a restore",
            hint: "deploy it again with --env-file")
    }
}
