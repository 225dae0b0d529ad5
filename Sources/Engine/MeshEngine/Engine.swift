public import Logging
public import MeshAPI
public import MeshJournal
package import MeshRunActors
package import MeshStore
public import MeshWorkers
internal import MeshWorkspaces
internal import Synchronization

/// The runs of one node: its actors, its dispatcher and its attempts. Callers reach it through `service(for:)`.
public final class Engine: Sendable {
    package let mesh: any PartitionedMesh
    package let actors: ActorClient
    let catalog: AgentCatalog
    let settings: AgentSettings
    let logger: Logger
    package let workers: WorkerHub?
    let budgets: TokenBudgets
    /// The root run of an in-memory engine, if its worker has it already.
    let directCall: DirectCall?
    let live = RunService()
    let providerKeys = ProviderKeys()
    let providers = Mutex(MeshCapacity.State())
    package let leases = Leases()
    package let recentRecords = RecentRecords()
    let suppliedCuts = SuppliedCuts()
    let recentStarts = RecentStarts()
    package let holds = RunHolds()
    let tasks = TaskSet()
    let dispatching = Dispatcher.Shared()
    /// For attempts.
    let room: Permits
    /// For starts, claims and steps on their way to the log. They pile up when the CPU or the disk is the limit.
    let commands: Permits
    let childStarts: Permits
    package let troubles = RunTroubles()
    /// The tokens of this node's claims, each with the token of the offer that it answers.
    let tokens = Mutex<[String: String]>([:])

    public convenience init(
        mesh: any PartitionedMesh, catalog: AgentCatalog, workers: WorkerHub? = nil,
        settings: AgentSettings = AgentSettings(), logger: Logger
    ) {
        let budgets = TokenBudgets(actors: ActorClient(mesh: mesh))
        self.init(mesh: mesh, catalog: catalog, workers: workers, settings: settings, budgets: budgets, logger: logger)
        workers?.observeStarts { [recentStarts] in recentStarts.note($0.run) }
        workers?.countQueued { [weak self] in self?.dispatcher.waitingForWorkers ?? [:] }
    }

    private init(
        mesh: any PartitionedMesh, catalog: AgentCatalog, workers: WorkerHub?, settings: AgentSettings,
        budgets: TokenBudgets, logger: Logger, directCall: DirectCall? = nil
    ) {
        self.directCall = directCall
        self.mesh = mesh
        self.actors = ActorClient(mesh: mesh)
        self.catalog = catalog
        self.workers = workers
        self.settings = settings
        self.budgets = budgets
        self.logger = logger
        self.room = Permits(settings.activationsMax)
        self.commands = Permits(settings.commandsMax)
        self.childStarts = Permits(settings.isEphemeral ? .max : settings.childStartsMax)
    }

    func directCall(of run: String) -> DirectCall? { self.directCall?.run == run ? self.directCall : nil }

    var dispatcher: Dispatcher { Dispatcher(engine: self) }
    var executor: Executor { Executor(engine: self) }

    /// The node must run it.
    public var telemetry: Telemetry? { self.settings.telemetry }

    /// What this caller may see and do.
    public func service(for caller: Caller) -> AgentService { AgentService(engine: self, caller: caller) }

    /// For what a run starts.
    package func service(forOwnerOf record: RunRecord) -> AgentService {
        self.service(for: self.caller(ownerOf: record))
    }

    /// Waits a moment for a node that has not joined its mesh yet, and then throws `unavailable`.
    public func checkAvailable() async throws { try await self.mesh.awaitMesh() }

    /// The actors and the services that the node must install.
    public var meshExtension: MeshExtension {
        func inline(_ path: SystemPath, _ actor: some InlineActor) -> HandlerKind {
            HandlerKind(
                name: path.rawValue, execution: .inline(actor), mailboxLimit: 1_000_000, idleTimeout: .seconds(20))
        }
        var services: [any MeshService] = [
            self.live, self.providerKeys, self.dispatcher, self.executor, QueryService<RunIndex>(mesh: self.mesh),
            QueryService<UsageSums>(mesh: self.mesh), QueryService<RunIDs>(mesh: self.mesh),
            QueryService<RunChanges>(mesh: self.mesh),
            QueryService<OpenRuns>(mesh: self.mesh), self.holds, QueryService<UserTraces>(mesh: self.mesh),
            QueryService<UserActors>(mesh: self.mesh), self.recentStarts,
            QueryService<SessionIndex>(mesh: self.mesh), MeshCapacity(engine: self),
            QueryService<RunRows>(mesh: self.mesh), IdleSessionStart(engine: self),
            QueryService<DiskScan>(mesh: self.mesh),
        ]
        if let telemetry = self.telemetry { services.append(telemetry.service) }
        var installed = MeshExtension(
            handlers: [
                inline(.run, RunActor(host: self)), inline(.session, GateActor.session),
                inline(.limit, GateActor.limit), inline(.files, GateActor.files), self.settings.chunks.kind,
                inline(.segment, SegmentActor()), inline(.usage, UsageActor()), inline(.budget, BudgetActor()),
                inline(.rate, RateActor()), inline(.index, IndexActor()), inline(.indexPage, IndexPageActor()),
                AttemptActor(engine: self).kind,
                inline(.bases, BaseActor()),
                inline(.snapshots, SnapshotActor()), inline(.audit, AuditActor()),
                inline(.provider, ProviderActor { [mesh = self.mesh] in mesh.members }),
                ActorStarter(engine: self).kind, LargeReplies(engine: self).kind,
            ], services: services)
        installed.workInProgress = { self.tokens.withLock { $0.count } }
        return installed
    }

    /// Dispatches runs until the task is cancelled, and then cancels this node's attempts.
    public func run() async {
        await self.dispatcher.run()
        self.tasks.close()
    }

    /// Calls `body` with an engine whose runs exist in this process only, and end when `body` returns.
    func ephemeral<Result>(continuing call: DirectCall? = nil, _ body: (Engine) async throws -> Result) async throws
        -> Result
    {
        let host = self.mesh
        let mesh = InMemoryMesh(node: host.localNode, name: host.name(of: host.localNode)) {
            host.definition(named: $0)
        }
        var settings = self.settings
        // Parking would execute the function a second time, and no other attempt can follow.
        settings.isEphemeral = true
        settings.mayHost = { self.executor.mayHost($0) }
        settings.parkAfter = .seconds(365 * 86_400)
        settings.lease = settings.parkAfter
        let engine = Engine(
            mesh: mesh, catalog: self.catalog, workers: self.workers, settings: settings, budgets: self.budgets,
            logger: self.logger, directCall: call)
        defer { engine.tasks.close() }
        return try await mesh.running(engine.meshExtension) { try await body(engine) }
    }
}
