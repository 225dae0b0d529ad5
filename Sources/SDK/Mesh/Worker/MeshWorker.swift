internal import FoundationEssentials
public import Logging
internal import MeshAPI
public import MeshActors
internal import MeshClient
internal import MeshRuns
public import ServiceLifecycle

/// Attaches agents, flows and actors to a mesh, which makes them durable.
///
/// ```swift
/// try await MeshWorker(agents: [Research(), polish]).run()
/// ```
///
/// The worker connects again for ever, and tries each node in turn. In a `ServiceGroup`, a graceful shutdown lets the
/// current steps and turns end, and the runs continue on other workers.
public struct MeshWorker: Service {
    /// What an open run does when no worker of its version is attached.
    public enum OnNewVersion: String, Sendable {
        /// It is replayed on the new code, and stalls if that does not fit.
        case replay
        /// It waits for a worker of its version.
        case wait
    }

    private var version: String?
    private var onNewVersion = OnNewVersion.replay
    private let agents: [any Agent]
    private let actors: [any VirtualActor]
    private var typedActors: [any TypedActor] = []
    private let nodes: Nodes
    private let slots: Int
    private let drainTimeout: Duration
    private let logger: Logger

    /// Creates a worker. It connects in ``run()``.
    ///
    /// - Parameters:
    ///   - agents: the agents and flows to serve. Their ``Agent/callees`` are served too.
    ///   - actors: the virtual actors to serve.
    ///   - nodes: where to connect.
    ///   - slots: how many runs execute at once. A run that only waits needs none.
    ///   - drainTimeout: how long a graceful shutdown waits for the current steps.
    ///   - logger: gets the changes of the connection, and failed runs.
    public init(
        agents: [any Agent] = [], actors: [any VirtualActor] = [], nodes: Nodes = .environment, slots: Int = 64,
        drainTimeout: Duration = .seconds(30), logger: Logger = Logger(label: "mesh.worker")
    ) {
        self.agents = agents
        self.actors = actors
        self.nodes = nodes
        self.slots = slots
        self.drainTimeout = drainTimeout
        self.logger = logger
    }

    /// Creates a worker with typed actors. The other parameters are those of a worker with virtual actors.
    @_disfavoredOverload
    public init(
        agents: [any Agent] = [], actors: [any TypedActor], virtualActors: [any VirtualActor] = [],
        nodes: Nodes = .environment, slots: Int = 64, drainTimeout: Duration = .seconds(30),
        logger: Logger = Logger(label: "mesh.worker")
    ) {
        self.init(
            agents: agents, actors: virtualActors, nodes: nodes, slots: slots, drainTimeout: drainTimeout,
            logger: logger)
        self.typedActors = actors
    }

    /// The same worker with a version for all its agents. Without one, the version is a digest of the executable.
    ///
    /// A run stays with the version that it began on while a worker has that version. New runs go to the newest given
    /// version, unless an operator has pinned another.
    public func versioned(_ version: String?, onNewVersion: OnNewVersion = .replay) -> MeshWorker {
        var worker = self
        worker.version = version
        worker.onNewVersion = onNewVersion
        return worker
    }

    /// Replays the open runs of this worker's agents on its code, and returns what would become of each.
    ///
    /// It registers nothing, and executes no step. The token must be allowed to read all runs.
    public func check() async throws -> [RunCheck] {
        var setup = try self.setup()
        var addresses = try self.nodes.resolve()[...]
        while true {
            let checks = Inbox<RunCheck>()
            let endings = Inbox<WorkerConnection.Ending>()
            setup.checks = checks
            await WorkerConnection.serve(addresses.removeFirst(), after: .zero, setup, endings)
            // This has no effect if the node has finished the check.
            checks.finish(throwing: try await endings.take().first?.reason)
            do {
                let all = try await checks.take()
                _ = try await checks.take()
                return all
            } catch let error as AgentError where error.has(.connectionFailed) && !addresses.isEmpty {}
        }
    }

    /// Serves until a graceful shutdown or a cancellation.
    ///
    /// It throws only an error that another try cannot fix, such as a duplicate name or a refused token.
    public func run() async throws {
        let setup = try self.setup()
        let addresses = try self.nodes.resolve()
        let endings = Inbox<WorkerConnection.Ending>()
        try await withGracefulShutdownHandler {
            try await withThrowingDiscardingTaskGroup { group in
                var reader = Inbox.Reader(endings)
                var index = 0
                var failures = 0
                var wasWelcomed = false
                var reported = Set<String>()
                while true {
                    let address = addresses[index]
                    let pause = Failover.pause(failures: failures, nodes: addresses.count)
                    // A connection whose node is going away finishes its work while the next one starts.
                    group.addTask { await WorkerConnection.serve(address, after: pause, setup, endings) }
                    guard let ending = try await reader.next() else { return }
                    wasWelcomed = wasWelcomed || ending.lasted != nil
                    // A token that has worked may be refused by one node only, or for a moment.
                    if ending.isFinal || ending.isDenied && !wasWelcomed { throw ending.reason }
                    failures = ending.lasted ?? .zero > .seconds(5) ? 1 : failures + 1
                    index = (index + 1) % addresses.count
                    if failures == 1 || reported.count >= 64 { reported.removeAll() }
                    let isNews = reported.insert(ending.reason.message).inserted
                    self.logger.log(level: isNews ? .warning : .debug, "\(ending.reason); trying again")
                }
            }
        } onGracefulShutdown: {
            endings.finish()
        }
    }

    private func setup() throws -> WorkerSetup {
        for agent in self.agents { try requireName(of: agent) }
        let agents = try AgentTable(self.agents).agents
        for agent in agents.values { try agent.asFlow?.validate() }
        guard self.slots > 0, !agents.isEmpty || !self.actors.isEmpty || !self.typedActors.isEmpty else {
            throw AgentError(.invalidArgument, "a worker needs a slot, and at least one agent or actor")
        }
        var actors: [String: ServedActor] = [:]
        let virtual = try self.actors.map { try ServedActor(virtual: AnyVirtualActor($0)) }
        for actor in try virtual + self.typedActors.map({ try ServedActor(typed: $0) }) {
            guard actors.updateValue(actor, forKey: actor.name) != nil else { continue }
            throw AgentError(.duplicateName, "two actors have the name '\(actor.name)'")
        }
        var code: [String: ExactJSON] = [
            "source": .string(executableDigest), "on_new_version": .string(self.onNewVersion.rawValue),
        ]
        code["version"] = self.version.map(ExactJSON.string)
        let process = ProcessInfo.processInfo
        var hello: Frame = [
            "type": "hello", "protocol": 1,
            "features": [
                "order", "diagnostics", "workspace", .string(WorkerFrame.retriesFeature),
                .string(WorkerFrame.keptAnswersFeature),
                .string(ServedActor.feature),
            ],
            "slots": .integer(self.slots),
            "instance": .string(
                "swift-\(process.processIdentifier)-\(String(UInt32.random(in: 0 ... .max), radix: 16))"),
            "agents": .array(agents.values.map { .object($0.contract.merging(code) { $1 }) }),
            "actors": .array(actors.values.map { .object($0.contract) }),
        ]
        hello["worker"] = process.environment["MESHNODE_WORKER"].map(ExactJSON.string)
        hello["replica"] = process.environment["MESHNODE_REPLICA"].map(ExactJSON.string)
        return WorkerSetup(
            hello: hello, agents: agents, actors: actors, client: try NodeClient(nodes: self.nodes),
            drainTimeout: self.drainTimeout, logger: self.logger)
    }
}

/// What all connections of a worker share.
struct WorkerSetup: Sendable {
    let hello: Frame
    let agents: [String: any Agent]
    let actors: [String: ServedActor]
    let client: NodeClient
    let drainTimeout: Duration
    let logger: Logger
    let outdated = OutdatedNodes()
    /// Takes the results if the connection checks the code instead of serving it.
    var checks: Inbox<RunCheck>?
}

extension Agent {
    fileprivate var contract: [String: ExactJSON] {
        let card = self.card
        var contract: [String: ExactJSON] = [
            "name": .string(self.name), "description": .string(card.description),
            "tags": .array(card.tags.map(ExactJSON.string)),
            "input_schema": card.inputSchema?.exact ?? .schema(of: Input.self),
            "output_schema": card.outputSchema?.exact ?? .schema(of: Output.self),
        ]
        contract["timeout_ms"] = self.timeout.map { .integer(Int(min($0.timerMilliseconds, UInt64(UInt32.max)))) }
        contract["rate"] = self.runLimits.rate.map(ExactJSON.string)
        contract["max_concurrency"] = self.runLimits.maxConcurrency.map(ExactJSON.integer)
        contract["concurrency_key"] = self.runLimits.concurrencyKey.map(ExactJSON.string)
        contract["run_retention_ms"] = self.runLimits.runRetention.map { .integer(Int($0.timerMilliseconds)) }
        contract["session_retention_ms"] = self.runLimits.sessionRetention.map { .integer(Int($0.timerMilliseconds)) }
        if self.undoesOnFailure { contract["undo_on_failure"] = true }
        // With the type `string`, the node would join the chunks.
        if self is any StreamingAgent { (contract["streaming"], contract["chunk_schema"]) = (true, [:]) }
        return contract
    }
}
