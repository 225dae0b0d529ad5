public import MeshAPI
internal import MeshCore
internal import MeshDocuments
public import MeshJournal
public import MeshPlacement
internal import MeshRuns
internal import MeshStore
public import MeshWorkers

/// The contract of an agent that workers execute. It is the stored spec of a definition of the kind `Function`.
struct FunctionSpec: Codable, Sendable {
    enum OnNewVersion: String, Codable, Sendable { case replay, wait }

    var name: String
    var description: String?
    var version: String?
    var namespace: String?
    var labels: [String: String]?
    var tags: [String]?
    var inputSchema: JSONValue?
    var outputSchema: JSONValue?
    var chunkSchema: JSONValue?
    var streaming: Bool?
    var invocable: Bool?
    var mcp: Bool?
    var timeout: UInt32?
    var concurrencyMax: Int?
    var concurrencyKey: String?
    var rate: String?
    var runRetention: UInt64?
    var sessionRetention: UInt64?
    var holdsSlot: Bool?
    var undoesOnFailure: Bool?
    var recordsSteps: Bool?
    /// A cron expression.
    var schedule: String?
    var timezone: String?
    var channels: JSONValue?
    /// The `kind: Worker` that registered it.
    var worker: String?
    var source: String?
    /// What the contract shows without a given version. It has no effect on routing.
    var defaultVersion: String?
    var onNewVersion: OnNewVersion?
    /// See `Deployment`. These two are the mesh's, and not the worker's.
    var seen: [String]?
    var pinned: String?
    /// The namespace of a key that has registered it; see `ActorDefinition.team`. It is the mesh's too.
    var team: String?
    /// The caller that has registered its `schedule`. It is the mesh's too.
    var appliedBy: Payer?

    var release: ReleaseID? { self.worker.flatMap { ReleaseID($0) } }

    var deployment: Deployment {
        Deployment(
            code: WorkerVersion(sent: self.version, source: self.source), seen: self.seen ?? [], pinned: self.pinned,
            waits: self.onNewVersion == .wait)
    }

    func flowControl() throws -> FlowControl {
        try FlowControl(rate: self.rate, key: self.concurrencyKey, hasLimit: self.concurrencyMax != nil) {
            MeshError(.invalidArgument, "the \($0) of '\(self.name.prefix(64))' \($1)")
        }
    }

    func retention() throws -> Retention {
        try Retention(runs: self.runRetention, sessions: self.sessionRetention, of: self.name)
    }

    private enum CodingKeys: String, CodingKey {
        case name, description, version, namespace, labels, tags, streaming, invocable, mcp, worker, source, seen,
            pinned, team, rate, schedule, timezone, channels
        case appliedBy = "applied_by"
        case defaultVersion = "default_version"
        case onNewVersion = "on_new_version"
        case inputSchema = "input_schema"
        case outputSchema = "output_schema"
        case chunkSchema = "chunk_schema"
        case timeout = "timeout_ms"
        case concurrencyMax = "max_concurrency"
        case concurrencyKey = "concurrency_key"
        case runRetention = "run_retention_ms"
        case sessionRetention = "session_retention_ms"
        case holdsSlot = "hold_slot"
        case undoesOnFailure = "undo_on_failure"
        case recordsSteps = "record_steps"
    }
}

/// Stores the contracts of workers as definitions, so that they outlive the workers.
public struct WorkerRegistry: Sendable {
    public typealias Apply = @Sendable ([ActorDefinition]) async throws -> Void
    /// Like `Apply`, but fails if those definitions have changed since the table from which they were made.
    public typealias Update = @Sendable ([ActorDefinition], _ basis: DefinitionTable) async throws -> Void

    /// The demand for the processes of one `kind: Worker`, in the whole mesh.
    public struct Load: Sendable {
        /// Runs that wait or execute.
        public var runs: Int
        /// What decides the number of replicas: the runs, and one more for any active actors.
        public var depth: Int
        /// Its processes that are connected and take work.
        public var attached: Int
        /// It has registered its agents at least once.
        public var isKnown: Bool
    }

    /// What one worker has declared.
    struct Contracts: Sendable {
        var agents: [FunctionSpec] = []
        var actors: [ActorDefinition] = []
    }

    /// The kind of the definitions of agents that workers execute.
    public static let kind = StoredAgent.functionKind
    /// The most contracts of one worker. They are stored together.
    private static let contractsMax = 256

    public let hub: WorkerHub
    let mesh: any MeshClient
    let apply: Apply
    let update: Update
    /// Refuses contracts that `apply` would refuse. That of another version may be stored long after its worker came.
    private let preview: Apply

    public init(
        hub: WorkerHub, mesh: any MeshClient, preview: @escaping Apply, apply: @escaping Apply, update: @escaping Update
    ) {
        self.hub = hub
        self.mesh = mesh
        self.preview = preview
        self.apply = apply
        self.update = update
    }

    /// The loader for `kind`.
    public static func agent(from compiled: [UInt8]) throws -> Agent {
        let spec = try JSON.decode(FunctionSpec.self, from: compiled)
        var contract = AgentContract(name: spec.name)
        contract.kind = self.kind
        contract.description = spec.description ?? ""
        contract.namespace = spec.namespace
        contract.labels = spec.labels ?? [:]
        contract.tags = spec.tags ?? []
        contract.version = spec.version ?? spec.defaultVersion
        // The SDK widens the schema by what it converts, and keeps the one to show.
        contract.inputSchema = spec.inputSchema?["x-declared"] ?? spec.inputSchema ?? [:]
        contract.outputSchema = spec.outputSchema ?? [:]
        contract.streaming = spec.streaming ?? false
        contract.chunkSchema = spec.chunkSchema
        contract.invocable = spec.invocable ?? true
        contract.mcp = spec.mcp
        contract.recordsSteps = spec.recordsSteps
        // A schema that this node cannot check is left to the worker.
        var agent = Agent(
            contract, inputSchema: try? JSONSchema(spec.inputSchema ?? [:]),
            timeout: spec.timeout.map { .milliseconds($0) }, concurrencyMax: spec.concurrencyMax.map { max(1, $0) },
            holdsSlot: spec.holdsSlot ?? false
        ) { _ in
            throw AgentError(.notAvailable, "\(spec.name) runs on workers, and this node cannot reach any")
        }
        agent.deployment = spec.deployment
        agent.undoesOnFailure = spec.undoesOnFailure == true
        (agent.flowControl, agent.retention) = try (spec.flowControl(), spec.retention())
        return agent
    }

    /// Serves one worker until its connection ends.
    public func serve(_ socket: any WorkerSocket, as caller: Caller) async {
        let (registered, continuation) = AsyncStream.makeStream(of: Contracts.self)
        let (keys, claimed) = AsyncStream.makeStream(of: [String].self)
        await withTaskGroup(of: Void.self) { group in
            group.addTask { for await contracts in registered { await self.keep(contracts) } }
            if let namespace = caller.namespace {
                group.addTask { for await keys in keys { return await self.untilTaken(keys, from: namespace) } }
            }
            group.addTask {
                await self.hub.serve(socket, isRestricted: !caller.isMeshAdmin, key: caller.workerKey) { hello in
                    try Self.check(hello, against: caller)
                    let (contracts, keys) = try await AuditLog.$caller.withValue(caller) {
                        try await self.register(hello, as: caller)
                    }
                    continuation.yield(contracts)
                    claimed.yield(keys)
                }
            }
            await group.next()
            group.cancelAll()
        }
    }

    /// Returns once one of the definitions is another's, which ends the worker's connection. Two teams may register a
    /// name at the same time on different nodes, and an admin may delete a name and use it again.
    private func untilTaken(_ keys: [String], from namespace: String) async {
        var version = self.hub.rosterChanges.version
        while (try? await self.hub.rosterChanges.wait(after: version)) != nil {
            version = self.hub.rosterChanges.version
            if keys.compactMap(self.mesh.definition).contains(where: { $0.team != namespace }) { return }
        }
    }

    private static func check(_ hello: WorkerHello, against caller: Caller) throws(MeshError) {
        // The runs that these start would not have the key's limits. Those of a team's schedule stay in its namespace.
        // So do those of a channel with the team's own secret.
        let channels: [JSONValue] = (hello.agents ?? []).flatMap { $0["channels"]?.array ?? [] }
        let namesVariable = channels.contains { channel in
            let slackField = channel["config"]?["app_token"]?.string == nil ? "signing_secret" : "app_token"
            let fields = ["slack": slackField, "gitea": "token", "github": "token"]
            let field = fields[channel["type"]?.string ?? ""] ?? "secret"
            guard let secret = channel["config"]?[field]?.string else { return true }
            return SecretReference.name(in: secret) == nil
        }
        let closed =
            caller.agents != nil
            ? ["schedule", "channels"] : caller.namespace != nil && namesVariable ? ["channels"] : []
        for field in closed where hello.agents?.contains(where: { $0[field] ?? .null != .null }) == true {
            throw MeshError(
                .unauthenticated, "\(caller.id ?? "") is a limited key, and may not declare '\(field)'",
                hint:
                    "ask an admin to apply a Schedule, or a Flow with the channel; a team's channel takes ${secret:NAME}"
            )
        }
        guard caller.paths == nil || hello.actors?.isEmpty != false else {
            throw MeshError(
                .unauthenticated, "\(caller.id ?? "") may not serve actors",
                hint: "it is limited to paths, and an actor can send to any other; use a key without paths")
        }
        guard let patterns = caller.agents else { return }
        let names = (hello.agents ?? []).map { $0["name"]?.string ?? "" }
        let refused = names.first { !caller.mayUse($0) }.map { "the agent '\($0.prefix(64))'" }
        guard refused != nil || hello.actors?.isEmpty == false else { return }
        throw MeshError(
            .unauthenticated, "\(caller.id ?? "") may not serve \(refused ?? "actors")",
            hint: "it is limited to the agents \(patterns.joined(separator: ", "))")
    }

    public func load(ofWorker name: String) -> Load {
        if let release = ReleaseID(name) { return self.load(of: release) }
        func specs<Spec: Decodable>(_ kind: String, as type: Spec.Type) -> [Spec] {
            self.mesh.definitions(ofKind: kind).compactMap(StoredAgent.init)
                .compactMap { try? JSON.decode(type, from: $0.spec.utf8) }
        }
        let agents = specs(Self.kind, as: FunctionSpec.self).filter { $0.worker == name }
        let actors = specs(WorkerActorSpec.kind, as: WorkerActorSpec.self).filter { $0.worker == name }
        let waiting = self.hub.waiting
        let workers = self.hub.workers.filter { $0.worker == name }
        let runs = agents.reduce(workers.reduce(0) { $0 + $1.busy }) { $0 + (waiting[.agent($1.name)] ?? 0) }
        let hasActors = workers.contains { $0.activations > 0 } || actors.contains { waiting[.actor($0.name)] != nil }
        // The runs of an agent that a project has taken over do not count here, so one replica stays for them.
        let projects = (try? Project.all(in: self.mesh.allDefinitions)) ?? []
        let least = projects.contains { $0.predecessors?.contains(name) == true } ? 1 : 0
        return Load(
            runs: runs, depth: max(least, runs + (hasActors ? 1 : 0)), attached: workers.count { !$0.draining },
            isKnown: !agents.isEmpty || !actors.isEmpty)
    }

    /// Returns the worker's contracts, and the keys of all its definitions.
    private func register(_ hello: WorkerHello, as caller: Caller) async throws -> (Contracts, [String]) {
        let namespace = caller.namespace
        if let namespace, let worker = hello.worker,
            Namespaces(self.mesh).namespace(of: "worker/" + worker) != namespace
        {
            throw MeshError(
                .unauthenticated, "the namespace \(namespace) has no definition '\(worker.prefix(64))' of kind: Worker",
                hint: "give that definition metadata.namespace, or unset MESHNODE_WORKER")
        }
        let agents = hello.agents ?? []
        let actors = hello.actors ?? []
        guard agents.count + actors.count <= Self.contractsMax else {
            throw MeshError(
                .tooLarge, "a worker has at most \(Self.contractsMax) agents and actors",
                hint: "spread them over several workers")
        }
        guard hello.release == nil else {
            guard caller.isMeshAdmin else {
                throw MeshError(.unauthenticated, "only a node starts deployed workers", hint: "unset MESHNODE_WORKER")
            }
            return (Contracts(), [])
        }
        var backoff = PollBackoff(for: .seconds(10))
        while true {
            do { return try await self.storeContracts(of: hello, as: caller) } catch let error as MeshError
                where error.isChangedMeanwhile
            {
                guard try await backoff.wait() else { throw MeshError(.unavailable, error.message, hint: error.hint) }
            }
        }
    }

    /// Fails if one of the definitions changes meanwhile, so that it overwrites no pin.
    private func storeContracts(of hello: WorkerHello, as caller: Caller) async throws -> (Contracts, [String]) {
        let (basis, namespace) = (self.mesh.allDefinitions, caller.namespace)
        let specs = try (hello.agents ?? []).map { try self.spec(from: $0, worker: hello.worker, as: caller) }
        let own = try (hello.actors ?? []).map { try self.definition(ofActor: $0, worker: hello.worker, in: namespace) }
        let definitions =
            try specs.map { try Self.definition(of: self.specToStore(for: $0, isNew: true)) }
            + own.map { self.definitionToStore(forActor: $0, isNew: true) }
        if let namespace { try await Namespaces(self.mesh).checkMayDefine(definitions, in: namespace) }
        var changed: [ActorDefinition] = []
        for definition in definitions {
            let name = ActorDefinition.name(inKey: definition.name)
            guard definitions.count(where: { $0.name == definition.name }) == 1 else {
                throw MeshError(.invalidArgument, "the worker registers '\(name)' twice", hint: "rename one of the two")
            }
            let existing = self.mesh.definition(named: definition.name)
            if let existing, StoredAgent(existing)?.kind != StoredAgent(definition)?.kind {
                throw MeshError(
                    .conflict, "'\(name)' is already defined by a file, as kind \(existing.kind)",
                    hint: "choose another name, or remove it: 'meshnode delete --kind \(existing.kind) \(name)'")
            }
            // Only a deploy changes a project's contracts. This worker may still have runs from before the first one.
            let isDeployed = self.owner(of: definition.name).flatMap { ReleaseID($0) } != nil
            if existing != definition, !isDeployed { changed.append(definition) }
        }
        try await self.preview(specs.map(Self.definition))
        if !self.hub.isRetired(hello) { try await self.store(changed, madeFrom: basis, ofWorkerWith: own) }
        return (Contracts(agents: specs, actors: own), definitions.map(\.name))
    }

    /// Stores the definitions that a new worker changes, unless one of its actors would hide a stored value.
    private func store(
        _ changed: [ActorDefinition], madeFrom basis: DefinitionTable, ofWorkerWith actors: [ActorDefinition]
    ) async throws {
        guard !changed.isEmpty else { return }
        for actor in actors where changed.contains(where: { $0.name == actor.name }) {
            guard self.storedActor(atPathOf: actor)?.name == actor.name else { continue }
            do { try self.checkTakeover(by: actor, .worker) } catch let error as MeshError {
                let other = "if its stored values do not matter, run 'meshnode delete \(actor.name)' first"
                throw MeshError(error.code, error.message, hint: "\(error.hint); \(other)")
            }
        }
        do { try await self.update(changed, basis) } catch let error as MeshError
            where error.code == .conflict && !error.isChangedMeanwhile
        {
            throw self.offeringOldName(in: error, for: actors)
        }
    }

    func spec(from json: JSONValue, worker: String?, as caller: Caller) throws -> FunctionSpec {
        let namespace = caller.namespace
        var spec = try Self.decode(FunctionSpec.self, from: json)
        _ = try (spec.flowControl(), spec.retention())
        guard spec.source == nil || [spec.version, spec.source].allSatisfy({ 1...128 ~= $0?.utf8.count ?? 1 }) else {
            throw MeshError(.invalidArgument, "the version of '\(spec.name.prefix(64))' must have 1 to 128 bytes")
        }
        if let namespace, let stated = spec.namespace, stated != namespace {
            throw MeshError(
                .unauthenticated,
                "a key of the namespace \(namespace) may not serve an agent of '\(stated.prefix(64))'",
                hint: "leave out the namespace of '\(spec.name.prefix(64))'; it gets that of the key")
        }
        spec.seen = nil
        spec.pinned = nil
        spec.team = namespace
        spec.appliedBy = spec.schedule == nil ? nil : Payer(caller)
        spec.worker = worker ?? self.owner(of: AgentCatalog.key(of: spec.name))
        return spec
    }

    static func definition(of spec: FunctionSpec) throws -> ActorDefinition {
        let key = AgentCatalog.key(of: spec.name)
        guard ActorDefinition.isDottedName(spec.name), let path = try? PathPattern("/meshnode/" + key) else {
            throw MeshError(
                .invalidArgument, "'\(spec.name.prefix(64))' is not a valid name for an agent",
                hint: "use up to 63 letters, digits and '_.-', beginning with a letter or a digit")
        }
        var spec = spec
        spec.namespace = spec.team ?? spec.namespace
        var definition = ActorDefinition(
            name: key, path: path, handler: .named(kind: Self.kind, spec: JSON.encode(spec)),
            source: Self.source(Self.kind, spec.name))
        if let team = spec.team { try definition.assign(to: team) }
        return try spec.release.map(definition.deployed) ?? definition
    }

    /// A worker that someone starts by hand does not take a name away from the `kind: Worker` that scales with it.
    func owner(of key: String) -> String? {
        let stored = self.mesh.definition(named: key).flatMap(StoredAgent.init)
        return stored.flatMap { try? JSON.decode(JSONValue.self, from: $0.spec.utf8) }?["worker"]?.string
    }

    static func source(_ kind: String, _ name: String) -> String {
        "# The \(kind) \(name) is registered by its workers, and has no file.\n"
    }

    static func decode<Contract: Decodable>(_ type: Contract.Type, from json: JSONValue) throws -> Contract {
        do {
            try json.checkSize(as: "a contract")
            return try JSON.decode(type, from: JSON.encode(json))
        } catch {
            let name = json["name"]?.text.prefix(64) ?? ""
            throw MeshError(.invalidArgument, "the contract '\(name)' is invalid: \(describe(decodingError: error))")
        }
    }
}

/// Names the field that is missing or has the wrong type.
package func describe(decodingError error: any Error) -> String {
    switch error as? DecodingError {
    case .keyNotFound(let key, _)?: "it lacks '\(key.stringValue)'"
    case .typeMismatch(_, let context)?, .valueNotFound(_, let context)?:
        "'\(context.codingPath.map(\.stringValue).joined(separator: "."))' has the wrong type"
    case .dataCorrupted(let context)?: context.debugDescription
    default: "\(error)"
    }
}
