internal import AsyncHTTPClient
public import Logging
public import MeshAPI
internal import MeshCore
public import MeshModels
internal import MeshPlacement
internal import MeshRuns
internal import MeshWorkers
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// Keeps the replicas of models and workers running, and routes requests to models.
///
/// Every node supervises its own replicas. The alive member with the lowest id also plans for the whole mesh. Nodes may
/// disagree about which one that is, because the ledger accepts only plans that were made for its current version.
public final class ServingService: Sendable {
    public typealias WorkerLoad = @Sendable (_ name: String) -> WorkerDemand

    struct LoadReader { var read: WorkerLoad }

    /// The first byte of a request from another node.
    enum Question: UInt8 { case report, obstacles, ports }

    static let serviceName = "serving"

    let mesh: any MeshClient
    let host: any ServingHost
    let catalog: DeploymentCatalog
    let ledger: LedgerClient
    let router: RequestRouter
    let supervisor: Supervisor
    let rollouts = Rollouts()
    private let ports: EnginePorts
    let workerLoad = Mutex<LoadReader?>(nil)
    /// Wakes the planner.
    let planningDue = Signal(period: .seconds(1))
    let rounds = Mutex(Rounds())
    let roundEnded = Signal(period: .seconds(1))
    private let logger: Logger
    /// Wakes the supervisor.
    private let ledgerDue: Signal
    private let queueBegan: Signal
    private let pipes: PipeService
    let files: ModelFiles
    /// Engines listen on this machine, so no proxy applies.
    private let engines = HTTPClient(
        eventLoopGroupProvider: .singleton, configuration: ServingService.configuration(silenceMax: .minutes(30)))
    private let downloads = OutboundClient(ServingService.configuration(silenceMax: .seconds(60)))

    public init(mesh: any MeshClient, host: any ServingHost, logger: Logger) {
        let ledgerDue = Signal(period: .seconds(1))
        let queueBegan = Signal(period: .seconds(30))
        let replicasChanged = Signal(period: .milliseconds(500))
        self.mesh = mesh
        self.host = host
        self.logger = logger
        self.ledgerDue = ledgerDue
        self.queueBegan = queueBegan
        self.ports = EnginePorts(mesh: mesh)
        self.catalog = DeploymentCatalog(mesh: mesh)
        self.ledger = LedgerClient(mesh: mesh) {
            ledgerDue.fire()
            replicasChanged.fire()
        }
        self.supervisor = Supervisor(node: mesh.localNode.description, boot: host.boot) { ledgerDue.fire() }
        let proxy = EngineProxy(supervisor: self.supervisor, http: self.engines)
        self.pipes = PipeService(name: "serving.pipes", mesh: mesh) { await proxy.serve($0, $1) }
        self.files = ModelFiles(
            host: host, http: self.downloads, mesh: mesh, catalog: self.catalog, ledger: self.ledger)
        self.router = RequestRouter(
            mesh: mesh, catalog: self.catalog, ledger: self.ledger, pipes: self.pipes, changed: replicasChanged
        ) { queueBegan.fire() }
    }

    public var meshExtension: MeshExtension {
        MeshExtension(
            handlers: [HandlerKind(name: LedgerActor.kind, execution: .inline(LedgerActor()))],
            services: [self, self.pipes, self.files.peers])
    }

    /// The models with a healthy replica on this node, sorted.
    public var localModels: [String] {
        let serving = self.supervisor.replicas.filter { replica in
            if case .ready(_?) = replica.phase { replica.stopBy == nil } else { false }
        }
        return Set(serving.map(\.deployment.name)).sorted()
    }

    /// Whether an engine on any member has this port.
    public func hasEngine(at port: Int) -> Bool { self.ports.contains(port) }

    /// The GPU memory that this node's replicas reserve, over all devices.
    public var reservedBytes: Int {
        self.supervisor.replicas.filter { !$0.hasEnded }.reduce(0) { $0 + $1.entry.bytes * $1.entry.devices.count }
    }

    /// Forgets the output that this node's replicas would log if they failed. It may quote a user who is now erased.
    public func forgetOutput() {
        for replica in self.supervisor.replicas where replica.hasServed { replica.program?.forgetOutput() }
    }

    /// Removes the oldest downloaded file that no replica on this node uses, and returns its path.
    public func dropIdleDownload() async -> String? {
        try? await NIOThreadPool.singleton.runIfActive {
            self.files.dropOldest(defined: self.catalog.all.compactMap(\.model)) {
                self.supervisor.replicas.filter { !$0.hasEnded }.compactMap(\.deployment.model)
            }
        }
    }

    /// Runs until it is cancelled, which kills this node's replicas.
    public func run(workerLoad: @escaping WorkerLoad) async {
        self.workerLoad.withLock { $0 = LoadReader(read: workerLoad) }
        await withDiscardingTaskGroup { group in
            group.addTask { await self.keepPlanning() }
            group.addTask { await self.ports.keepAnnouncing() }
            group.addTask { await self.keepQueuesInformed() }
            await self.keepSupervising(workerLoad)
        }
    }

    /// Before the node leaves: lets its replicas and its requests finish, for at most `grace`.
    public func finish(within grace: Duration) async {
        self.supervisor.close(within: grace)
        let deadline = ContinuousClock.now + grace
        while ContinuousClock.now < deadline,
            !self.supervisor.replicas.allSatisfy(\.hasEnded)
                || self.router.demand.values.contains(where: { $0.depth > 0 })
        {
            guard (try? await Task.sleep(for: .milliseconds(20))) != nil else { return }
        }
    }

    /// Must be called before the service is released.
    public func shutdown() async {
        try? await self.engines.shutdown()
        await self.downloads.shutdown()
    }

    /// A mesh without models and workers has no traffic from this service.
    var isInUse: Bool {
        let ledger = self.ledger.current
        // The planner must still remove what the ledger knows about the last deleted definition.
        return !ledger.replicas.isEmpty || !ledger.remembered.isEmpty || !self.catalog.all.isEmpty
    }

    private static func configuration(silenceMax: TimeAmount) -> HTTPClient.Configuration {
        var configuration = HTTPClient.Configuration(redirectConfiguration: .disallow)
        configuration.timeout = .init(connect: .seconds(10), read: silenceMax)
        configuration.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = 4_096
        configuration.connectionPool.retryConnectionEstablishment = false
        // Engines close idle connections after five seconds, and a request on a closing one would count as a failure.
        configuration.connectionPool.idleTimeout = .seconds(2)
        configuration.httpVersion = .http1Only
        return configuration
    }

    // MARK: Supervising

    private func keepSupervising(_ workerLoad: @escaping WorkerLoad) async {
        await withDiscardingTaskGroup { group in
            while !Task.isCancelled {
                let version = self.ledgerDue.version
                if self.isInUse || !self.supervisor.replicas.isEmpty {
                    try? await self.ledger.refresh()
                    let (starts, reports) = self.supervisor.reconcile(
                        self.ledger.current, mayRaise: self.mesh.supports(.currentFormats)
                    ) { self.catalog[$0] }
                    self.rollouts.observe(self.supervisor.replicas, self.ledger.current)
                    for replica in starts {
                        group.addTask { await self.runner(of: replica, self.files, workerLoad).run() }
                    }
                    if !reports.isEmpty { try? await self.ledger.send(.report(changes: reports)) }
                    let pins = self.files.pins.changes(for: self.supervisor.replicas)
                    if !pins.isEmpty { try? await self.ledger.send(.report(changes: pins)) }
                    self.router.forget(allBut: Set(self.catalog.all.map(\.key)))
                } else {
                    // The planner's own command may have emptied the ledger.
                    self.rollouts.observe([], self.ledger.current)
                }
                try? await self.ledgerDue.wait(after: version)
            }
        }
    }

    private func runner(of replica: LocalReplica, _ files: ModelFiles, _ load: @escaping WorkerLoad) -> ReplicaRunner {
        var logger = self.logger
        logger[metadataKey: "name"] = "\(replica.entry.key)"
        logger[metadataKey: "replica"] = "\(replica.entry.id)"
        let isAttached: @Sendable () -> Bool = {
            if let isAttached = self.rollouts.isAttached(replica) { return isAttached }
            // The count does not say which processes are connected, so the older ones are assumed to be.
            // A deployed worker's count is of this node, since another may take much longer to install it.
            let isDeployed = ReleaseID(replica.deployment.name) != nil
            let peers = self.ledger.current.replicas(of: replica.entry.key).filter {
                !isDeployed || $0.node == replica.entry.node
            }
            let older = peers.count {
                $0.isReady || ($0.isStarting && $0.id < replica.entry.id)
            }
            return load(replica.deployment.name).attached > older
        }
        return ReplicaRunner(
            replica: replica, host: self.host, http: self.engines, ports: self.ports, files: files, logger: logger,
            isAttached: isAttached
        ) { self.ledgerDue.fire() }
    }

    /// While requests wait, asks the planner what stands in their way, and watches the ledger closely.
    private func keepQueuesInformed() async {
        var asked: (at: ContinuousClock.Instant, version: Int)?
        while !Task.isCancelled {
            let version = self.queueBegan.version
            guard self.router.demand.values.contains(where: { $0.waiting > 0 }) else {
                try? await self.queueBegan.wait(after: version)
                continue
            }
            if asked.map({ $0.version != version || .now - $0.at >= .milliseconds(500) }) ?? true {
                let now = ContinuousClock.now
                asked = (now, version)
                let obstacles = await self.askPlanner()
                // An obstacle counts only while the model has no replica, so the ledger must not be older than it.
                try? await self.ledger.refresh()
                self.router.learn(obstacles, askedAt: now)
            }
            try? await Task.sleep(for: .milliseconds(100))
            try? await self.ledger.refresh()
        }
    }
}

extension ServingService: MeshService {
    public var name: String { Self.serviceName }

    public func answer(_ request: [UInt8]) async -> [UInt8] {
        switch request.first.flatMap(Question.init) {
        case .report: return JSON.encode(self.report)
        case .obstacles: return JSON.encode(await self.obstaclesOfNextRound())
        case .ports: self.ports.receive(Array(request.dropFirst()))
        case nil: break
        }
        return []
    }

    /// The ledger has changed.
    public func receive(notice: [UInt8]) {
        self.ledgerDue.fire()
        self.planningDue.fire()
    }
}

extension ServingService: ServedModels {
    public var names: [String] {
        let models = self.mesh.definitions(ofKind: Deployment.Kind.model.rawValue)
        return (models.map { ActorDefinition.name(inKey: $0.name) } + self.mesh.modelAliases.keys).sorted()
    }

    public func isOllama(_ model: String) -> Bool {
        (try? self.catalog.model(self.mesh.model(withAlias: model)))?.options.engine == .ollama
    }

    public func post(
        _ path: String, body: [UInt8], contentType: String, to model: String,
        read: (ServedResponse) async throws -> Void
    ) async throws {
        try await self.router.post(path, body: body, contentType: contentType, to: model, read: read)
    }
}
