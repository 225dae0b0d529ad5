internal import FoundationEssentials
internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshPlacement
internal import MeshStore
internal import MeshSupport
internal import MeshWorkers

/// Keeps the versions that this node needs on its disk. That is only a cache.
actor ReleaseInstaller: ReleaseHost {
    enum Status: Codable, Sendable {
        case installing, installed
        case failed(reason: String)
    }

    private enum State {
        case installing(Task<Void, Never>)
        case installed(Installation)
        case failed(reason: String, at: ContinuousClock.Instant)
    }

    private static let timeout = Duration.seconds(1_800)
    /// All who wait for an installation learn of its failure within this time. Then it is tried again.
    private static let failureLife = Duration.seconds(5)
    private static let retryPause = Duration.seconds(300)
    /// For how long a worker, and any other program, starts without another look at its environment.
    private static let checkLife = (worker: Duration.seconds(1), other: Duration.seconds(10))

    private let root: String
    private let mesh: any MeshClient
    private let store: ReleaseStore
    private let guardian: OrphanGuard
    private let logger: Logger
    private let changed = Signal(period: .seconds(1))
    private var states: [ReleaseID: State] = [:]
    /// When an installation was last found or marked complete.
    private var checked: [ReleaseID: ContinuousClock.Instant] = [:]
    private var plans: [ReleaseID: ReleasePlan] = [:]

    init(root: String, mesh: any MeshClient, store: ReleaseStore, guardian: OrphanGuard, logger: Logger) {
        self.root = root
        self.mesh = mesh
        self.store = store
        self.guardian = guardian
        self.logger = logger
    }

    func prepare(_ exec: ActorDefinition.Exec, in subdirectory: String, of release: ReleaseID) async throws
        -> ActorDefinition.Exec
    {
        let life = release.worker == nil ? Self.checkLife.other : Self.checkLife.worker
        if case .installed? = self.states[release.whole], let time = self.checked[release.whole], .now - time > life {
            self.states[release.whole] = nil
        }
        while true {
            let version = self.changed.version
            if case .failed(let reason) = self.status(of: release.whole) { throw MeshError(.handlerFailed, reason) }
            if case .installed(let installation)? = self.states[release.whole] {
                let variables = release.worker == nil ? [:] : try await self.variables(of: release.whole)
                return installation.placing(exec, in: subdirectory, adding: variables)
            }
            try await self.changed.wait(after: version)
        }
    }

    /// Begins to install the version, if that is necessary.
    func status(of release: ReleaseID) -> Status {
        switch self.states[release] {
        case .installing?: return .installing
        case .installed?: return .installed
        case .failed(let reason, let time)? where .now - time < Self.failureLife: return .failed(reason: reason)
        case .failed?, nil: break
        }
        self.checked[release] = nil
        // It outlives a caller that gives up, such as a tool with a short timeout.
        let task = Task {
            do {
                let late = MeshError(.handlerFailed, "the installation did not end within 30 minutes")
                let installation = try await withTimeout(Self.timeout, throwing: late) {
                    try await self.install(release)
                }
                self.states[release] = .installed(installation)
                self.changed.fire()
                if (try? await installation.markComplete()) != nil { self.checked[release] = .now }
            } catch {
                self.states[release] = Task.isCancelled ? nil : .failed(reason: "\(error)", at: .now)
            }
            self.changed.fire()
        }
        self.states[release] = .installing(task)
        return .installing
    }

    /// What the installers have said, if the version is on this disk.
    func notes(of release: ReleaseID) -> [String] {
        let redactor = Secrets.redactor(of: release)
        return Installation(of: release, in: self.root, guardian: self.guardian).notes.map { redactor.redact($0) }
    }

    func pythonList(of release: ReleaseID) -> String? {
        Installation(of: release, in: self.root, guardian: self.guardian).pythonList
    }

    func plan(of release: ReleaseID) async throws -> ReleasePlan {
        if let known = self.plans[release] { return known }
        let plan = try await self.store.plan(of: release)
        self.plans[release] = plan
        return plan
    }

    /// Removes what no version needs, and installs the current versions whose tools or actors may run here.
    func tidy() async {
        guard let projects = try? Project.all(in: self.mesh.allDefinitions) else { return }
        let kept = Set(projects.flatMap { project in project.versions.map { project.release($0.name) } })
        self.store.forget(allBut: kept)
        self.plans = self.plans.filter { kept.contains($0.key) }
        self.checked = self.checked.filter { kept.contains($0.key) }
        var isIdle = true
        for (release, state) in self.states {
            if case .installing(let task) = state {
                isIdle = false
                if !kept.contains(release) { task.cancel() }
            } else if !kept.contains(release) {
                self.states[release] = nil
            }
        }
        if isIdle { await self.remove(allBut: kept) }
        for project in projects {
            guard let release = project.current.map({ project.release($0) }) else { continue }
            if case .failed(_, let time)? = self.states[release], .now - time < Self.retryPause { continue }
            if (try? await self.plan(of: release))?.programs.isEmpty == false { _ = self.status(of: release) }
        }
    }

    /// The versions on this disk that take no new work, and of which no program runs here.
    func idleVersions() -> Set<ReleaseID> {
        let table = self.mesh.allDefinitions
        let earlier = ((try? Project.all(in: table)) ?? []).flatMap { project in
            project.versions.filter { !project.isActive($0, in: table) }.map { project.release($0.name) }
        }
        return Set(earlier).filter {
            let installation = Installation(of: $0, in: self.root, guardian: self.guardian)
            return installation.has("") && !installation.isInUse
        }
    }

    /// Returns whether it has removed any.
    func dropIdleVersions(except needed: Set<ReleaseID>) async -> Bool {
        for case .installing in self.states.values { return false }
        let idle = self.idleVersions().subtracting(needed)
        guard !idle.isEmpty, let projects = try? Project.all(in: self.mesh.allDefinitions) else { return false }
        for release in idle { self.states[release] = nil }
        let all = Set(projects.flatMap { project in project.versions.map { project.release($0.name) } })
        await self.remove(allBut: all.union(self.states.keys).subtracting(idle))
        return true
    }

    private func remove(allBut kept: Set<ReleaseID>) async {
        guard let trash = Installation.discard(in: self.root, allBut: kept) else { return }
        let removal = ActorDefinition.Exec(command: ["rm", "-rf", trash])
        _ = await ProgramRun.run(removal, input: [], outputBytesMax: 0, guardian: self.guardian)
    }

    private func install(_ release: ReleaseID) async throws -> Installation {
        let installation = Installation(of: release, in: self.root, guardian: self.guardian)
        guard await !installation.isComplete() else { return installation }
        var backoff = PollBackoff(for: .seconds(120))
        while true {
            do {
                let plan = try await self.plan(of: release)
                // A repair leaves the files in place, since other workers may be running there.
                if !installation.isUnpacked, !installation.keepsEnvironments(of: plan) {
                    try await installation.unpack(self.store.read(.code, of: release))
                }
                // They may name a private index.
                let variables = (try? await self.variables(of: release)) ?? [:]
                try await Secrets.within(release) { try await installation.install(plan, variables: variables) }
                // No command is watching a repair, or a node that has joined later.
                for note in self.notes(of: release)
                where note.hasPrefix(Installation.warning) || note.hasPrefix(Installation.mismatch) {
                    let text = String(note.trimmingPrefix(Installation.warning))
                    self.logger.warning(
                        "installed with a warning", metadata: ["version": "\(release)", "note": "\(text)"])
                }
                return installation
            } catch let error as MeshError where error.isTemporary {
                guard try await backoff.wait() else { throw error }
            }
        }
    }

    /// After a restore, the next deploy's variables also serve the earlier versions.
    func variables(of release: ReleaseID) async throws -> [String: String] {
        let project = try Project(release.project, in: self.mesh.allDefinitions)
        for version in [release.version] + project.history.map(\.name) {
            let plan = try await self.plan(of: project.release(version))
            if version == release.version || plan.sealed != nil, let variables = try await plan.variables(in: self.mesh)
            {
                // A worker's output goes to the log, and its last lines to the ledger.
                let source = try await self.plan(of: release).source
                Secrets.add(source.secrets(among: variables).values.flatMap(\.self), of: release)
                return variables
            }
        }
        throw MeshError.unreadableVariables(of: release.project)
    }
}
