public import Logging
public import MeshAPI
internal import MeshCore
internal import MeshDocuments
public import MeshModels
public import MeshWorkers

/// Agents, runs and sessions, as one node offers them. Protocols translate to these calls and hold no logic.
public struct AgentService: Sendable {
    let actors: ActorClient
    let catalog: AgentCatalog
    let settings: AgentSettings
    let logger: Logger
    let live = RunService()
    let providerKeys = ProviderKeys()
    let workers: WorkerHub?
    private(set) var budgets: TokenBudgets
    /// Limits the agents, runs and sessions that this value offers.
    public var caller = Caller.admin
    /// The W3C `traceparent` that new runs continue, or an empty string.
    public var trace = ""

    public init(
        mesh: any MeshClient, catalog: AgentCatalog, workers: WorkerHub? = nil,
        settings: AgentSettings = AgentSettings(), logger: Logger
    ) {
        self.workers = workers
        self.actors = ActorClient(mesh: mesh)
        self.budgets = TokenBudgets(actors: self.actors)
        self.catalog = catalog
        self.settings = settings
        self.logger = logger
    }

    /// The actors and the service that the node must install.
    public var meshExtension: MeshExtension {
        let attempts = HandlerKind.Execution.hosted(
            AttemptHandlers(service: self), activationsMax: self.settings.activationsMax
        ) {
            [mesh = self.actors.mesh, workers = self.workers] path in
            let agent = path.segments.dropFirst(2).first.map(String.init) ?? ""
            let definition = mesh.definition(named: AgentCatalog.key(of: agent))
            if let workers, definition?.kind == WorkerRegistry.kind { return workers.placement(of: agent) }
            return definition?.placement ?? ActorPlacement()
        }
        func inline(_ path: SystemPath, _ actor: some InlineActor) -> HandlerKind {
            HandlerKind(
                name: path.rawValue, execution: .inline(actor), mailboxLimit: 1_000_000, idleTimeout: .seconds(20))
        }
        var services: [any MeshService] = [self.live, self.providerKeys]
        if let telemetry = self.telemetry { services.append(telemetry.service) }
        return MeshExtension(
            handlers: [
                inline(.run, RunActor(settings: self.settings)), inline(.session, GateActor()),
                inline(.limit, GateActor()), inline(.files, GateActor()), self.settings.chunks.kind,
                inline(.segment, SegmentActor()), inline(.index, IndexActor()), inline(.indexPage, IndexPageActor()),
                inline(.usage, UsageActor()),
                inline(.budget, BudgetActor()),
                HandlerKind(name: SystemPath.attempt.rawValue, execution: attempts, idleTimeout: .milliseconds(500)),
            ], services: services)
    }

    /// The node must run it.
    public var telemetry: Telemetry? { self.settings.telemetry }

    /// Throws `unavailable` until every member can run agents.
    public func checkAvailable() async throws { try await self.actors.mesh.requireExtensions() }

    /// Calls `body` with a service whose runs exist in this process only, and end when `body` returns.
    public func ephemeral<Result: Sendable>(_ body: (AgentService) async throws -> Result) async throws -> Result {
        let host = self.actors.mesh
        let mesh = InMemoryMesh(node: host.localNode, name: host.name(of: host.localNode)) {
            host.definition(named: $0)
        }
        var settings = self.settings
        // Parking would execute the function a second time.
        (settings.isEphemeral, settings.parkAfter) = (true, .seconds(365 * 86_400))
        var service = AgentService(
            mesh: mesh, catalog: self.catalog, workers: self.workers, settings: settings, logger: self.logger)
        service.budgets = self.budgets
        // Attempts call other agents whatever the caller may use.
        let installed = service.meshExtension
        (service.caller, service.trace) = (self.caller, self.trace)
        return try await mesh.running(installed) { [service] in try await body(service) }
    }

    // MARK: Agents

    public func agents() -> [AgentContract] {
        self.catalog.agents(in: self.actors.mesh).filter { self.caller.mayUse($0.contract.name) }.map(self.contract)
    }

    public func agent(_ name: String) throws -> AgentContract {
        self.contract(of: try self.definition(of: name).agent)
    }

    private func contract(of agent: Agent) -> AgentContract {
        var contract = agent.contract
        guard contract.kind == WorkerRegistry.kind else { return contract }
        let count = self.workers?.workers.count { !$0.draining && $0.agents.contains(contract.name) }
        contract.workers = count
        return contract
    }

    // MARK: Runs

    /// Throws what `start` would refuse.
    public func check(_ start: RunStart) throws { _ = try self.request(for: start) }

    /// Returns the run's id once the run is durable.
    public func start(_ start: RunStart) async throws -> String {
        var request = try self.request(for: start)
        request.watchers = [self.actors.mesh.localNode.description]
        request.traceparent = self.trace.isEmpty ? nil : self.trace
        let id =
            start.id ?? start.idempotencyKey.map { scoped(digest(start.agent, $0), to: request.owner) } ?? randomID()
        do { try await self.checkBudget() } catch let error as AccessError {
            // A repeated request still finds its run.
            guard start.id ?? start.idempotencyKey != nil, try await self.record(of: id) != nil else { throw error }
        }
        request.keyMarker = try start.providerKey.map { try self.providerKeys.hold($0, on: self.actors.mesh.localNode) }
        defer { if let marker = request.keyMarker { self.providerKeys.release(marker, after: id, of: self) } }
        if start.session != nil, let session = request.gates.first?.actor {
            try await self.checkSessionTakesMessages(at: session, from: id)
        }
        let isNew: Bool
        do {
            isNew = try await self.actors.call(run: id, .start(request))
        } catch var error as MeshError where error.code != .conflict {
            error.message += "; the run may have started, as \(id)"
            error.accepted = .unknown
            throw error
        }
        // The run enters its session by itself, but the caller's next message could overtake that.
        if isNew, start.session != nil, let gate = request.gates.first, let path = gate.actor {
            _ = try? await self.actors.call(path, GateActor.Command.enter(run: id, capacity: 1), as: Ignored.self)
        }
        return id
    }

    /// Checks a call against the agent's contract and the limits.
    func request(for start: RunStart) throws -> RunRequest {
        try self.caller.checkMayChange()
        let (name, input, variables, session) = (start.agent, start.input, start.variables, start.session)
        let (agent, stored) = try self.definition(of: name)
        guard agent.contract.invocable else {
            throw MeshError(
                .invalidArgument, "\(name) is a background task and cannot be called",
                hint: "subscribe to its events if it publishes any")
        }
        do {
            try (variables.isEmpty ? input : [input, .object(variables)]).checkSize(as: "the input")
        } catch {
            throw MeshError(.tooLarge, error.message, hint: error.hint)
        }
        if let violations = agent.inputSchema?.violations(in: input), !violations.isEmpty {
            throw MeshError(
                .invalidArgument,
                "the input breaks the contract of \(name): \(violations.prefix(8).joined(separator: "; "))",
                hint: "'meshnode agents \(name)' shows its input schema")
        }
        var gates =
            try session.map { [Gate(path: try self.path(ofSession: $0, agent: name).description, capacity: 1)] } ?? []
        if let limit = agent.concurrencyMax {
            gates.append(Gate(path: SystemPath.limit(name).description, capacity: limit))
        }
        return RunRequest(
            agent: name, session: session, input: input, variables: variables.isEmpty ? nil : variables,
            definition: stored,
            gates: gates, timeout: agent.timeout?.wholeMilliseconds,
            retention: self.settings.retention.wholeMilliseconds, budget: start.budget,
            owner: self.caller.id, tokensPerDay: self.caller.tokensPerDay)
    }

    func record(of id: String) async throws -> RunRecord? {
        guard SystemPath.isSegment(id) else { return nil }
        return try await self.actors.call(SystemPath.run(id), RunActor.Command.read(from: nil), as: RunRecord?.self)
            .answer.flatMap { self.maySee($0) ? $0 : nil }
    }

    func find(_ id: String, detail: JournalDetail = .shown) async throws -> RunHistory? {
        guard SystemPath.isSegment(id) else { return nil }
        return try await self.actors.history(of: id, detail: detail).flatMap { self.maySee($0.record) ? $0 : nil }
    }

    public func run(_ id: String) async throws -> RunHistory {
        guard let history = try await self.find(id) else { throw MeshError.noRun(id) }
        return history
    }

    /// Returns when the run has ended. Canceling the calling task does not cancel the run.
    public func end(of id: String) async throws -> RunHistory { try await self.run(id) { $0.end != nil } }

    /// Returns when the run has ended or needs input.
    public func endOrQuestion(of id: String) async throws -> RunHistory {
        try await self.run(id) { $0.end != nil || !$0.questions.isEmpty }
    }

    private func run(_ id: String, until condition: (RunHistory) -> Bool) async throws -> RunHistory {
        guard SystemPath.isSegment(id) else { throw MeshError.noRun(id) }
        let watch = self.watch(id, topic: .status(id))
        var known: RunHistory?
        while let page = try await watch.next(from: known?.count ?? 0), self.maySee(page.record) {
            var history = known ?? RunHistory(id: id, record: page.record)
            history.record = page.record
            for entry in page.entries { history.apply(entry) }
            if condition(history) { return history }
            known = history
        }
        throw MeshError.noRun(id)
    }

    /// Returns the run once it has ended. Canceling a run that has ended changes nothing.
    public func cancel(_ id: String) async throws -> RunHistory {
        try self.caller.checkMayChange()
        guard SystemPath.isSegment(id) else { throw MeshError.noRun(id) }
        if self.caller.role != .admin, try await self.record(of: id) == nil { throw MeshError.noRun(id) }
        _ = try await self.actors.call(SystemPath.run(id), RunActor.Command.cancel, as: Ignored.self)
        return try await self.end(of: id)
    }

    /// Deletes a run that has ended, and the runs below it.
    public func delete(_ id: String) async throws {
        try self.caller.checkMayChange()
        guard let history = try await self.find(id, detail: .none) else { throw MeshError.noRun(id) }
        _ = try await self.actors.call(SystemPath.run(id), RunActor.Command.delete, as: Ignored.self)
        for child in history.steps.values.compactMap(\.start.child) {
            // A child that is gone or still stopping expires by itself.
            do { try await self.delete(child) } catch let error as MeshError
                where [.notFound, .conflict].contains(error.code)
            {}
        }
    }

    /// Checks the run and the cursor. The stream begins after `cursor`, or at the start of the run.
    public func events(of id: String, after cursor: String? = nil) async throws -> RunEvents {
        guard try await self.record(of: id) != nil else { throw MeshError.noRun(id) }
        return RunEvents(service: self, id: id, cursor: try cursor.map { try EventCursor($0, of: id) } ?? EventCursor())
    }

    func watch(_ id: String, topic: Topic? = nil) -> RunWatch {
        RunWatch(
            id, topic: topic ?? .journal(id), actors: self.actors.persistent, service: self.live,
            period: self.settings.pollPeriod)
    }
}

/// A call of an agent.
public struct RunStart: Sendable {
    public var agent: String
    public var input: JSONValue
    /// For templates.
    public var variables: [String: JSONValue]
    public var session: String?
    /// The same caller, agent and key give the same run, for as long as that run is kept.
    public var idempotencyKey: String?
    /// Replaces the key for a protocol that must find the run without knowing its agent: 32 hexadecimal digits.
    package var id: String?
    /// For the models of this run, but not of its children. Only this node's memory has it.
    public var providerKey: ProviderKey?
    public var budget: Budget?

    public init(
        agent: String, input: JSONValue, variables: [String: JSONValue] = [:], session: String? = nil,
        idempotencyKey: String? = nil
    ) {
        self.agent = agent
        self.input = input
        self.variables = variables
        self.session = session
        self.idempotencyKey = idempotencyKey
    }
}

/// The events of a run and its descendants, from a position.
public struct RunEvents: Sendable {
    let service: AgentService
    let id: String
    let cursor: EventCursor

    /// Delivers batches until the run has ended. An empty batch comes at least every few seconds.
    public func read(_ deliver: ([RunEvent]) async throws -> Void) async throws {
        var reader = EventReader(service: self.service, root: self.id, cursor: self.cursor)
        try await reader.read(deliver)
    }
}

extension MeshError {
    static func noRun(_ id: String) -> MeshError {
        MeshError(
            .notFound, "there is no run '\(id.prefix(64))'",
            hint: "give all 32 digits of an id that 'meshnode runs list' shows; finished runs expire")
    }
}
