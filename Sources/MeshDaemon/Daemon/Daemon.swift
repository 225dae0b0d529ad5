internal import FoundationEssentials
internal import Glibc
internal import Logging
internal import MeshAPI
internal import MeshAgents
internal import MeshChannels
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshGateway
internal import MeshPlacement
internal import MeshProtocols
internal import MeshRaft
internal import MeshRuntime
internal import MeshServing
internal import MeshStorage
internal import MeshTransport
internal import MeshWorkers
internal import Metrics
internal import NIOCore
internal import ServiceLifecycle
internal import UnixSignals

/// The daemon: network, storage, runtime and gateway put together. Decides nothing that a part could decide.
package struct Daemon: Sendable {
    package static let version = "0.8.0"

    /// Closer together, two signals are one request.
    private static let signalsApart = Duration.milliseconds(500)
    /// For all of leaving, until the process ends; past it the process is ended, which loses nothing that was acknowledged.
    private static let departureMax = Duration.seconds(30)

    let configuration: NodeConfiguration
    let directory: DataDirectory
    let mesh: MeshOfNode
    let logger: Logger
    let storage: RocksStorage
    /// Where partitions live.
    let loops = ShardLoops()
    /// Whose boots were met.
    let boots: MetBoots
    let network: MeshNetwork
    let runtime: Runtime
    let memory: MemberMemory
    let state: NodeState
    let room: RoomGuard
    let fullMembers = FullMembers()
    let leaks = LeakWatch()
    let definitionFaults = DefinitionFaults()
    let pulse = Pulse()
    let disk: DiskWatch
    let jumps: ClockJumps
    let manager: ServiceManager?
    /// Reads the configuration again, for a reload.
    let configure: @Sendable () throws -> NodeConfiguration
    let journal: EventJournal
    let guardian: OrphanGuard
    let probe: HardwareProbe
    let sandbox = SandboxProbe()
    let slack = SlackSockets()
    let tickets = TicketPollers()
    let serving: ServingService
    let audit: AuditLog
    let releases: ReleaseStore
    let tls: TLSCertificate?
    let jwt: JWTVerifier?

    /// Runs until a signal, `leave`, or an error ends it. `configure` reads the configuration anew when asked to reload.
    package static func run(
        _ configuration: NodeConfiguration, configure: @escaping @Sendable () throws -> NodeConfiguration
    ) async throws {
        let metrics = PrometheusRegistry()
        for (name, help) in MetricHelp.all { metrics.describe(name, help) }
        MetricsSystem.bootstrap(metrics)
        let journal = EventJournal()
        LogLevel.shared.set(configuration.logLevel)
        LoggingSystem.bootstrap { LineLog(label: $0, format: configuration.logFormat, journal: journal) }
        // A worker or a client that closes its end is an error to handle, not the end of the daemon.
        signal(SIGPIPE, SIG_IGN)
        raiseOpenFilesLimit()
        if let refusal = await configuration.plainHTTPRefusal() { throw refusal }
        let directory = try DataDirectory(creating: configuration.data)
        // Held until the process ends, before any socket is touched.
        let lock = try directory.lock()
        try directory.requireKnownFormat()
        try directory.requireUsable()
        try await directory.requireNoOlderMember(seeds: configuration.join.map(HostAndPort.init))
        // A start needs room, and the cache of an earlier process is of no use.
        if let disk = DiskRoom(of: directory.path), disk.free < disk.reserve {
            TreeCache.empty(at: directory.path + "/workspaces")
        }
        try directory.forgetAddresses()
        let restart = FullDiskRestart()
        let manager = ServiceManager(takingFrom: ProcessInfo.processInfo.environment)
        try await restart.waitForRoom(in: directory.path, telling: manager)
        try await Self.checkPorts(of: configuration)
        let crashes = CrashFiles(directory: directory.path)
        crashes.begin(format: configuration.logFormat, isKnown: restart.hasHappened)
        defer { crashes.end() }
        let daemon: Daemon
        do { daemon = try Daemon(configuration, directory, manager, journal, configure) } catch {
            // An operator who starts a node on a full disk gets the error.
            if restart.hasHappened { restart.perform(after: "\(error)") }
            throw error
        }
        let survive: @Sendable (String) -> Void = { [state = daemon.state] failure in
            if state.phase != .leaving { restart.perform(after: failure) }
        }
        RocksStorage.beforeEndingProcess(survive)
        do {
            try await daemon.withServing { try await daemon.withAgents { try await daemon.serve($0, $1, $2, metrics) } }
        } catch {
            survive("\(error)")
            throw error
        }
        // First who could still write.
        await daemon.loops.close()
        daemon.storage.close()
        withExtendedLifetime(lock) {}
    }

    /// Before a mesh is made that would never be served. A port that the system is to choose is always free.
    private static func checkPorts(of configuration: NodeConfiguration) async throws {
        if configuration.bind.port != 0 { try await MeshNetwork.probe(bind: HostAndPort(configuration.bind)) }
        if let http = configuration.http, http.port != 0 {
            try await HTTPGateway.probe(host: http.host, port: http.port)
        }
    }

    /// Process tests ask a debug build for fewer, because it takes seconds of CPU time to start and copy them all.
    private static var partitionCount: Int {
        #if DEBUG
            if let count = Int(ProcessInfo.processInfo.environment["MESHLOCAL_PARTITIONS"] ?? "") { return count }
        #endif
        return Partition.countDefault
    }

    private init(
        _ configuration: NodeConfiguration, _ directory: DataDirectory, _ manager: ServiceManager?,
        _ journal: EventJournal,
        _ configure: @escaping @Sendable () throws -> NodeConfiguration
    ) throws {
        self.configuration = configuration
        self.tls = try configuration.access.loadCertificate()
        self.jwt = try configuration.access.makeVerifier()
        self.configure = configure
        self.directory = directory
        self.manager = manager
        self.room = RoomGuard(path: directory.path)
        self.journal = journal
        // This program, also when its file was replaced meanwhile.
        self.guardian = OrphanGuard(
            executable: "/proc/self/exe", arguments: ["meshnode", "guard"], logger: Logger(label: "worker"))
        self.logger = Logger(label: "node")
        let mesh = try MeshOfNode(settling: configuration, in: directory)
        self.mesh = mesh
        journal.begin(boot: mesh.boot.epoch)
        var settings = RuntimeConfiguration()
        settings.workersMax = min(settings.workersMax, OpenFiles.programsMax)
        settings.activeActorsMax = configuration.maxActiveActors
        var partitions = PartitionNode.Configuration(
            local: mesh.identity.id, boot: mesh.boot.epoch,
            placement: Placement(cluster: mesh.cluster, partitions: Self.partitionCount),
            founders: mesh.founders, executors: self.loops.executors, seed: randomUInt64(), clock: settings.moment)
        partitions.replicas = configuration.replicas
        partitions.heartbeatExecutor = self.loops.heartbeats
        if let memory = MemoryReading().room { partitions.fit(memory: memory.totalBytes) }
        self.storage = try RocksStorage(
            directory: directory.database, node: mesh.identity.id, memory: configuration.memory.bytes,
            reserve: directory.reserve,
            tailBytesMax: partitions.shard.raft.tailBytesMax, mayLend: System.coreCount > 1)
        // A node that its seeds refuse can still be started on their release.
        try directory.record(mesh.plan == .join ? .first : .previous)
        self.state = NodeState(phase: mesh.plan == .create ? .ready : .joining)

        var network = MeshNetwork.Configuration(
            identity: mesh.identity, boot: mesh.boot, cluster: mesh.id.network, keys: mesh.keys,
            name: configuration.name, bind: HostAndPort(configuration.bind),
            membership: configuration.profile.membership)
        network.isBindDefault = configuration.isBindDefault
        network.zone = configuration.zone
        network.tags = configuration.gossipedTags
        network.version = Daemon.version
        network.advertise = configuration.advertise.map(HostAndPort.init)
        network.lastMembers = MemberMemory.lastMembers(in: directory)
        network.isWorkstation = { $0.contains(ReplicaRole.requestTag) }
        network.keepKeys = { [directory, mesh] in try directory.save($0, of: mesh.id) }
        self.boots = MetBoots(storage: self.storage)
        self.network = MeshNetwork(network, admission: self.boots, logger: Logger(label: "network"))
        self.memory = MemberMemory(directory: directory, network: self.network, state: self.state, logger: self.logger)
        self.probe = HardwareProbe(
            dataDirectory: directory.path, nvml: configuration.nvml, lister: configuration.lister)
        let machine = LocalMachine(
            dataDirectory: URL(filePath: directory.path).absoluteURL.path, boot: mesh.boot.epoch,
            guardian: self.guardian,
            network: self.network, probe: self.probe, declared: configuration.capabilities)
        self.runtime = Runtime(
            directory: self.network, storage: self.storage,
            handlers: GPUHandlers(
                ExecHandlers(logger: Logger(label: "worker"), guardian: self.guardian, node: configuration.name),
                on: machine),
            configuration: settings,
            partitions: partitions, journal: journal, logger: Logger(label: "runtime"))
        self.runtime.isCatchingUp = mesh.plan != .create
        self.disk = DiskWatch(storage: self.storage, network: self.network, runtime: self.runtime)
        self.jumps = ClockJumps(directory: directory)
        self.serving = ServingService(mesh: self.runtime, host: machine, logger: Logger(label: "serving"))
        self.releases = ReleaseStore(mesh: self.runtime)
        self.audit = AuditLog(mesh: self.runtime, logger: Logger(label: "audit"))
    }

    // MARK: life

    private func serve(
        _ agents: Engine, _ workers: WorkerRegistry, _ tools: ToolEnvironment, _ metrics: PrometheusRegistry
    ) async throws {
        let signals = await UnixSignalsSequence(trapping: .sigterm, .sigint)
        let reloads = await UnixSignalsSequence(trapping: .sighup)
        self.serving.attach(EngineFleet(engine: agents, hub: workers.hub))
        let projects = self.installProjects(agents, workers)
        let shared = self.installSharedState(workers.hub) + [ProjectRoutes(projects)]
        let logErasure = LogErasure(
            agents, try tools.memory(), journal: self.journal, network: self.network, runtime: self.runtime,
            serving: self.serving)
        self.runtime.install(MeshExtension(services: [logErasure]))
        let memoryRoutes = MemoryRoutes(agents, tools, eraseLogs: logErasure.eraseEverywhere)
        self.warnIfForeign(self.mesh.given)
        self.warnOfGPUsWithoutIndex()
        try await self.boots.recover()
        try await self.runtime.recover()
        self.boots.refuse(self.runtime.evictions)
        self.runtime.attach(self.network)
        let addresses = try await self.network.start(handler: self.runtime)
        try await self.refuseToRunAsCopy(at: addresses.held)
        let gateway = try self.gateway(agents, workers, tools, metrics, shared + [memoryRoutes])
        let (bound, whenBound) = AsyncStream.makeStream(of: [HTTPGateway.Address].self)

        // After the departure, the parts are stopped from the last to the first.
        var parts = [
            self.part("signals") { await self.awaitSignal(signals) },
            self.part("the orphan guard") { await self.guardian.run() },
            self.part("the memory watch") { await MemoryWatch.run(self.guardian, logger: self.logger) },
            self.part("the leak watch") { await self.leaks.run(self.room, logger: self.logger) },
            self.part("telemetry") { await agents.telemetry?.run() },
            self.part("the network", isEssential: true) { await self.network.run() },
            self.part("the clock") { try await self.clock.run() },
            self.part("the saved time") { await self.jumps.keepSaving() },
            self.part("the disk watch") { await self.disk.run() },
            self.part("the runtime", isEssential: true) { await self.runtime.run() },
            self.part("runs") { await agents.run() },
            self.part("session expiry") {
                var sweeper = SessionSweeper(agents)
                await sweeper.run()
            },
            self.part("the audit log") { await self.audit.run() },
            self.part("encryption keys") { try await self.encryption.catchUp() },
            self.part("the data format") { try await self.raiseFormat() },
            self.part("the gateway", isEssential: true) { try await gateway.run { whenBound.yield($0) } },
            self.part("serving") { await self.keepServing(workers) },
            self.part("projects") { await ProjectCollector(service: projects).run(logger: self.logger) },
            self.part("joining") {
                for await listening in bound { return try await self.open(addresses, listening, workers.hub) }
            },
            self.part("member events") { await self.followMembers() },
            self.part("the address file") { await self.followAddress(addresses) },
            self.part("member list") { await self.tellOfMembers() },
            self.part("bootstrap") { await self.beginPartitions() },
            self.part("capabilities") { await self.keepAdvertising() },
            self.part("the sandbox") { await self.sandbox.run() },
            self.part("workspaces") { await TreeCache.ofNode?.run() },
            self.part("workers") { await workers.hub.run() },
            self.part("Slack") { await self.slack.run(agents, tools: tools) },
            self.part("tickets") {
                await self.tickets.run(agents, tools: tools, publicURL: self.configuration.access.publicURL) {
                    try await self.runtime.actors($0)
                }
            },
            self.part("free space") { await self.watchRoom(projects) },
            self.part("compaction") { await self.reclaimSpace() },
            self.part("purging") { await self.purgeErasures(tools) },
            self.part("log erasure") { await logErasure.run() },
            self.part("reloads") { await self.followReloads(reloads) },
        ]
        let definitions = self.definitions(agents)
        parts.append(self.part("schedules") { await definitions.schedules.run(logger: Logger(label: "schedule")) })
        parts.append(self.part("schedules' times") { await definitions.schedules.follow(self.jumps.setbacks) })
        if let tls = self.tls {
            parts.append(self.part("certificate") { await tls.run(logger: Logger(label: "http")) })
        }
        if self.configuration.declinesReplicas { parts.append(self.part("the role") { try await self.followRole() }) }
        if let jwt = self.jwt { parts.append(self.part("JWKS") { await jwt.run() }) }
        if let manager = self.manager {
            parts.append(self.part("service manager") { await self.keepInformed(manager) })
        }
        if let directory = self.configuration.definitions {
            parts.append(self.part("definitions") { await self.keepApplying(directory, to: definitions) })
        }
        let departure = ServiceGroupConfiguration.ServiceConfiguration(
            service: Departure(daemon: self), successTerminationBehavior: .gracefullyShutdownGroup)
        try await ServiceGroup(configuration: .init(services: parts + [departure], logger: self.logger)).run()
    }

    private func part(
        _ name: String, isEssential: Bool = false, _ work: @escaping @Sendable () async throws -> Void
    ) -> ServiceGroupConfiguration.ServiceConfiguration {
        .init(service: DaemonPart(description: name, isEssential: isEssential, state: self.state, work: work))
    }

    /// Waits for a request to leave, and leaves the mesh while all parts still run.
    private struct Departure: Service, CustomStringConvertible {
        let daemon: Daemon
        let description = "departure"

        @concurrent
        func run() async {
            let reason = await self.daemon.state.leaveRequests.first { _ in true }
            // Also after a part has failed: one that does not stop must not hold up the machine's shutdown.
            self.daemon.endInTime()
            guard let reason else { return }
            self.daemon.logger.info("leaving", metadata: ["because": "\(reason)"])
            await self.daemon.depart()
        }
    }

    /// Nobody waits for it, nor cancels it: it ends with the process.
    private func endInTime() {
        Task {
            try await Task.sleep(for: Self.departureMax)
            self.logger.critical("leaving timed out; exiting immediately")
            exit(1)
        }
    }

    /// In this order: nothing new is accepted, turns end, the mesh is told, the sockets close.
    private func depart() async {
        self.state.enter(.leaving)
        self.manager?.isStopping()
        await self.serving.finish(within: self.configuration.turnsGrace)
        await self.runtime.shutdown(grace: self.configuration.turnsGrace)
        await self.network.leave()
        self.journal.close()
    }

    // MARK: parts

    private func gateway(
        _ agents: Engine, _ workers: WorkerRegistry, _ tools: ToolEnvironment, _ metrics: PrometheusRegistry,
        _ shared: [any RouteGroup]
    )
        throws -> HTTPGateway
    {
        let admin = try self.directory.adminToken { randomBytes(32).map(hexadecimal).joined() }
        var listeners = [HTTPGateway.Listener(.unix(path: self.directory.apiSocket), token: nil)]
        if let http = self.configuration.http {
            listeners.append(HTTPGateway.Listener(.tcp(host: http.host, port: http.port), token: admin, tls: self.tls))
        }
        let definitions = self.definitions(agents)
        let service = NodeService(
            facts: NodeService.Facts(
                cluster: self.mesh.cluster, id: self.mesh.identity.id, name: self.configuration.name,
                boot: self.mesh.boot, directory: self.directory.path,
                started: .now(), tokenPlace: self.tokenPlace),
            network: self.network, runtime: self.runtime, serving: self.serving, meshDefinitions: definitions,
            state: self.state, room: self.room, disk: self.disk, jumps: self.jumps,
            gauges: NodeGauges(storage: self.storage, pulse: self.pulse, askForSign: self.askForSign),
            journal: self.journal, audit: self.audit, troubles: self.troubles(agents))
        var limits = HTTPGateway.Limits()
        limits.connectionsMax = self.configuration.maxConnections
        limits.fit(openFilesMax: OpenFiles.shared)
        var access = self.accessPolicy
        access.adminToken = admin
        return HTTPGateway(
            control: service, listeners: listeners,
            definitions: definitions.read,
            routes: [
                ChannelRoutes(agents, tools), AgentSocketRoutes(agents),
                ModelCheckRoutes(agents, tools), ListenRoutes(self.runtime, self.runtime),
                AgentRoutes(agents), SessionRoutes(agents, tools), RunRoutes(agents), FileRoutes(agents),
                WorkerRoutes(agents, workers), WorkspaceRoutes(agents, mesh: self.mesh.cluster.description),
                BaseRoutes(agents, mesh: self.mesh.cluster.description) { [runtime = self.runtime] in
                    try await runtime.applyEverywhere($0)
                },
                OpenAIRoutes(agents, served: self.serving), ServingRoutes(self.serving), RecoveryRoutes(service),
                WorkflowRoutes(agents) { _ = try await definitions.apply(definitions.read($0)) },
                ActorRoutes(agents, workers, self.runtime), WatchRoutes(self.runtime, workers.hub, self.runtime),
                StateRoutes(self.runtime), AccessRoutes(agents, self.apiKeys),
                A2ARoutes(agents, hasSnakeCase: self.configuration.a2aHasSnakeCase),
                MCPRoutes(agents, version: Self.version), DashboardRoutes(agents),
                ActorDataRoutes(self.runtime, workers.hub, self.runtime),
                UsageRoutes(agents), AuditRoutes(agents), AGUIRoutes(agents),
                ScheduleRoutes(definitions.schedules.service),
                DraftRoutes(agents, service, audit: self.audit, decode: definitions.read),
                BatchRoutes(agents), self.secretRoutes,
                BundleRoutes { await BundleReport.collect(from: service, self.configuration) },
                QueueRoutes(agents) { try await definitions.table.setQueue(of: $0, isPaused: $1) },
                EvaluationRoutes(agents, service, audit: self.audit, decode: definitions.read),
            ] + shared, methods: ActorMethods(mesh: self.runtime, hub: workers.hub), access: access,
            metrics: metrics, limits: limits, logger: Logger(label: "http"))
    }

    /// Lets the directory's format follow the mesh's version. Until that is `current`, a node can go back to 0.7.0.
    private func raiseFormat() async throws {
        // A disk that is full for a moment must not end the daemon.
        func record(_ format: DataDirectory.Format) async throws {
            let deadline = ContinuousClock.now + .seconds(60)
            while ContinuousClock.now < deadline, (try? self.directory.record(format)) == nil {
                try await Task.sleep(for: .milliseconds(100))
            }
            try self.directory.record(format)
        }
        while !self.runtime.knowsMesh { try await Task.sleep(for: .milliseconds(100)) }
        // A new member reaches both versions at once, and each write waits for the disk twice.
        if !self.runtime.supports(.currentFormats) { try await record(.previous) }
        while !self.runtime.supports(.currentFormats) { try await Task.sleep(for: .milliseconds(100)) }
        try await record(.current)
    }

    /// Where a reload looks for a token that is new.
    private var tokenPlace: String {
        self.configuration.tokenFile.flatMap { $0 == "-" ? nil : $0 } ?? self.directory.path + "/mesh.token"
    }

    /// Everything is bound: says so, and enters the mesh.
    private func open(
        _ addresses: MeshNetwork.Addresses, _ listening: [HTTPGateway.Address], _ workers: WorkerHub
    ) async throws {
        let http = listening.dropFirst().first.map { (self.tls == nil ? "http://" : "https://") + "\($0)" }
        self.state.served(http: http)
        try self.saveAddresses(bound: addresses.bound)
        if self.mesh.plan == .create {
            self.printInvitation(self.network.address)
            // Nobody else knows of this mesh yet.
            try await self.runtime.begin()
            try self.directory.forgetFounding()
        }
        try await self.enterMesh(workers) {
            say(
                "ready name=\(self.configuration.name) id=\(self.mesh.identity.id) mesh=\(self.network.address) "
                    + "http=\(http ?? "none") socket=\(self.directory.apiSocket)")
            self.manager?.isReady()
        }
    }

    /// With the token only where it scrolls away: what supervisors and pipes get is kept, and read by others.
    private func printInvitation(_ address: Endpoint) {
        say("created mesh \(self.mesh.cluster); on another machine, this adds a node:")
        say("")
        if isatty(STDOUT_FILENO) == 1 {
            say("    MESHNODE_TOKEN=\(self.network.token.text) meshnode start --join \(address)")
        } else {
            say("    meshnode start --join \(address) --token-file FILE")
        }
        say("")
        say("'meshnode token --data \(self.directory.path)' prints the token. Anyone who has it can join.")
    }

    /// The first signal asks the node to leave; a second ends the process at once, unless both are one request: `timeout` signals a
    /// process and then its whole group.
    private func awaitSignal(_ signals: UnixSignalsSequence) async {
        var asked: ContinuousClock.Instant?
        for await signal in signals {
            if self.state.askToLeave(because: "of \(signal)") {
                asked = .now
            } else if asked.map({ .now - $0 >= Self.signalsApart }) ?? true {
                self.logger.critical("received another signal; exiting immediately")
                exit(1)
            }
        }
    }
}

/// Files of the database, streams to members, connections of clients and pipes of programs all count: take what the
/// system allows, for a database that cannot open a file ends the process.
func raiseOpenFilesLimit() {
    var limit = rlimit()
    guard unsafe getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return }
    limit.rlim_cur = limit.rlim_max
    _ = unsafe setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
}

/// One line on standard output, at once, also into a pipe.
func say(_ line: String, to output: Int32 = STDOUT_FILENO) {
    let bytes = Array((line + "\n").utf8)
    // Nobody could be told that standard output cannot be written.
    _ = unsafe bytes.withUnsafeBytes { unsafe write(output, $0.baseAddress, $0.count) }
}

private func hexadecimal(_ byte: UInt8) -> String { (byte < 16 ? "0" : "") + String(byte, radix: 16) }
