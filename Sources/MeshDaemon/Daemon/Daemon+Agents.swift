internal import FoundationEssentials
internal import Logging
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshKnowledge
internal import MeshModels
internal import MeshProtocols
internal import MeshRuntime
internal import MeshSandbox
internal import MeshServices
internal import MeshServing
internal import MeshStorage
internal import MeshStore
internal import MeshWorkers

extension Daemon {
    /// Installs the agent layer in the runtime, and lends it to `body`.
    func withAgents(_ body: (Engine, WorkerRegistry, ToolEnvironment) async throws -> Void) async throws {
        self.followSecrets()
        Sandbox.hide(self.configuration.paths)
        Sandbox.offer(self.configuration.sandboxEnvironments)
        SandboxMemory.ofNode.measure { MemoryReading().room?.spareBytes }
        // A sandbox is stopped before the node itself runs short of space.
        TreeCache.ofNode = TreeCache(
            at: URL(filePath: self.directory.path).absoluteURL.path + "/workspaces",
            reserve: DiskRoom(of: self.directory.path)?.thresholds.caches ?? 0,
            actors: ActorClient(mesh: self.runtime))
        self.runtime.install(MeshExtension(services: [self.encryption]))
        var settings = AgentSettings()
        #if DEBUG
            // The tests of a small disk would spend most of their time waiting for deleted values to go.
            if let seconds = Int(ProcessInfo.processInfo.environment["MESHLOCAL_BLOB_GRACE"] ?? "") {
                settings.chunks = ChunkActor(grace: .seconds(seconds))
            }
        #endif
        settings.retention = self.configuration.runRetention
        settings.sessionRetention = self.configuration.sessionRetention
        settings.recordsArguments = ProcessInfo.processInfo.environment["MESHNODE_RECORD_ARGUMENTS"] == "1"
        settings.interceptor = { CaseInterceptor($0) }
        settings.leader = { [runtime = self.runtime] in runtime.leader(ofActor: $0) }
        settings.backlogMax = self.configuration.maxBacklog
        settings.pushHosts = self.configuration.pushHosts
        settings.fileHosts = self.configuration.fileHosts
        // An executing run usually has a connection to a model.
        settings.activationsMax = min(self.configuration.maxRuns, max(1, OpenFiles.shared / 4))
        for warning in NetworkSettings.current.warnings { self.logger.warning("\(warning)") }
        let models = ModelClient(
            connectionsMax: settings.activationsMax, served: self.serving,
            programs: ToolProgram.runner(guardian: self.guardian))
        settings.models = NamedModels(models, environment: ProcessInfo.processInfo.environment)
        let exporter = self.traceSettings().map {
            SpanExporter($0, http: models.http, logger: Logger(label: "telemetry"))
        }
        settings.telemetry = Telemetry(mesh: self.runtime, exporter: exporter)
        if let exporter { self.runtime.traceTurns(with: TurnSpans(exporter)) }
        let memory = MemoryService(mesh: self.runtime, models: models)
        settings.releases = self.releases
        settings.pipelines = WorkerSearch(memory)
        self.runtime.install(memory.meshExtension)
        let tools = ToolEnvironment(http: models.http, guardian: self.guardian, memory: memory) {
            TimeZones.system.offset(in: $0, at: $1)
        }
        let catalog = AgentCatalog([
            AgentDefinitions.kind: { compiled in
                let spec = try AgentSpec(compiled: compiled)
                return Agent(spec, model: models.model(for: spec.model), tools: tools)
            },
            FlowSpec.kind: { Agent(try FlowSpec(compiled: $0), tools: tools) },
            FlowSpec.workflowKind: { Agent(try FlowSpec(compiled: $0), tools: tools) },
            WorkerRegistry.kind: { try WorkerRegistry.agent(from: $0) },
            BatchRun.kind: { _ in BatchRun.agent },
            Agent.caseKind: { try Agent(evaluating: $0) },
        ]) { APIKey.Source.file($0).peek() }
        let hub = WorkerHub(
            mesh: self.runtime, waitersMax: max(16, settings.activationsMax / 8),
            isFirstBoot: self.mesh.boot.epoch == 1, logger: Logger(label: "worker"))
        let engine = Engine(
            mesh: self.runtime, catalog: catalog, workers: hub, settings: settings, logger: Logger(label: "agents"))
        models.capacity = engine.capacity
        let contracts = self.definitions(engine).contracts
        let workers = WorkerRegistry(
            hub: hub, mesh: self.runtime, preview: { _ = try await contracts.check($0) },
            apply: { try await contracts.apply($0) }, update: { try await contracts.apply($0, madeFrom: $1) })
        self.runtime.install(engine.meshExtension)
        let a2a = A2ARoutes(engine, hasSnakeCase: self.configuration.a2aHasSnakeCase)
        let webhooks = WebhookDelivery(
            engine, loading: a2a.notification, signing: WebhookSignature.standard,
            senders: [
                RunWebhook.slackFormat: SlackReplies(http: models.http),
                RunWebhook.replyFormat: LateReplies(http: models.http),
            ])
        self.runtime.install(webhooks.meshExtension)
        self.runtime.install(SessionCopier(engine, memory: memory).meshExtension)
        self.runtime.install(hub.meshExtension)
        self.runtime.install(
            MeshExtension(services: [self.troubles(engine), ActorWorkers(mesh: self.runtime, hub: hub)]))
        self.runtime.install(TimeZones.system)
        self.runtime.install(ScheduleService.starters(of: engine))
        do { try await body(engine, workers, tools) } catch {
            await tools.shutdown()
            await models.shutdown()
            throw error
        }
        await tools.shutdown()
        await models.shutdown()
    }

    func troubles(_ engine: Engine) -> TroubleSurvey {
        TroubleSurvey(
            engine: engine, runtime: self.runtime, room: self.room, tls: self.tls, sandboxes: self.sandboxes,
            slack: self.slack, tickets: self.tickets, leaks: self.leaks, definitionFaults: self.definitionFaults)
    }

    var sandboxes: SandboxWarnings { SandboxWarnings(runtime: self.runtime, probe: self.sandbox) }

    /// Other programs share these variables, so a value that this one cannot use does not keep it from starting.
    private func traceSettings() -> TraceSettings? {
        let resource = [
            "service.name": "meshnode", "service.version": Daemon.version,
            "service.instance.id": self.configuration.name,
        ]
        do { return try TraceSettings(environment: ProcessInfo.processInfo.environment, resource: resource) } catch {
            self.logger.warning("traces are not exported", metadata: ["reason": "\(error)"])
            return nil
        }
    }

    /// Installs the key-value store, artifacts and subjects in the runtime, and returns their routes.
    func installSharedState(_ workers: WorkerHub) -> [any RouteGroup] {
        let store = Store(mesh: self.runtime)
        let subjects = Subjects(mesh: self.runtime)
        self.runtime.install(store.meshExtension)
        self.runtime.install(MeshExtension(services: [subjects]))
        workers.onDeath = { death in
            let notice = [
                "agent": death.agent, "instance_id": death.instance, "detected_at": wallTime(wallClock()),
                "reason": death.wasGraceful ? "graceful_shutdown" : "disconnect",
            ]
            subjects.publishLocally("mesh.death.\(death.agent)", JSON.encode(notice))
            if let namespace = Namespaces(self.runtime).namespace(of: AgentCatalog.key(of: death.agent)) {
                subjects.publishLocally("mesh.death.\(death.agent)", JSON.encode(notice), in: namespace)
            }
        }
        return [StoreRoutes(store), SubjectRoutes(subjects)]
    }
}
