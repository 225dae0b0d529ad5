internal import FoundationEssentials
public import MeshAPI
internal import MeshClient
public import MeshRuns

/// Calls, streams and resumes the agents of a mesh, in whatever language they are written.
///
/// ```swift
/// let client = try NodeClient()
/// let answer = try await client.ask(AgentReference<String, String>("support"), "Where is order 1042?")
/// ```
///
/// A request that fails on the way is repeated at the next node, and still has its effect only once. Errors are
/// `AgentError`s with the node's code, or with `connection_failed`.
public final class NodeClient: Sendable {
    /// How long a mesh may be unavailable, such as during an election, before a request fails.
    static let retryTime = Duration.seconds(30)

    let failover: Failover
    let window = CallWindow()
    let slots = KeySlots()
    private let prefixes = KeyPrefixes()

    /// Creates a client. It connects only when it is used, and all its requests to a node share one connection.
    public init(nodes: Nodes = .environment) throws(AgentError) {
        let apis = try nodes.resolve().map { NodeAPI($0, connectTimeout: .seconds(5), carrier: NodeLink(to: $0)) }
        self.failover = Failover(apis) { cause, node in
            guard let failure = cause as? NodeFailure else { return (cause, nil) }
            let error = AgentError(failure, at: node.address)
            if case .unreachable = failure { return (error, .unreachable) }
            if case .tls(let cause, _) = failure, DroppedHandshake.isCause(of: cause) { return (error, .unreachable) }
            if error.has(.connectionFailed) { return (error, .lost) }
            return (error, error.has(.unavailable) || error.has(.overloaded) ? .unavailable : nil)
        }
    }

    /// The cards of the mesh's agents and flows, by name.
    public var agents: [String: AgentCard] {
        get async throws {
            var cards: [String: AgentCard] = [:]
            for contract in try await self.send(.init("GET", "/v1/agents"))["agents"]?.array ?? [] {
                cards[contract["name"]?.text ?? ""] = AgentCard(
                    description: contract["description"]?.string ?? "",
                    tags: contract["tags"]?.array?.map(\.text) ?? [],
                    inputSchema: contract["input_schema"].map(JSONValue.init),
                    outputSchema: contract["output_schema"].map(JSONValue.init))
            }
            return cards
        }
    }

    /// Starts a run, and waits for its output. The run continues if the waiting task is canceled.
    public func ask<Root: Agent>(_ agent: Root, _ input: Root.Input, session: String? = nil) async throws -> Root.Output
    {
        try await self.run(agent, input, session: session).output
    }

    /// Starts a run with further options, as `run` does, and waits for its output.
    @_disfavoredOverload
    public func ask<Root: Agent>(
        _ agent: Root, _ input: Root.Input, session: String? = nil, files: [InputFile] = [],
        labels: [String: String] = [:], priority: Int = 0, user: String? = nil, onBusy: OnBusy = .queue,
        base: String? = nil
    ) async throws -> Root.Output {
        try await self.run(
            agent, input, session: session, files: files, labels: labels, priority: priority, user: user,
            onBusy: onBusy, base: base
        ).output
    }

    /// Starts a run of the mesh's agent with this agent's name, and returns once the run is durable.
    ///
    /// A repeat with the same `key` attaches to the same run.
    public func run<Root: Agent>(
        _ agent: Root, _ input: Root.Input, session: String? = nil, key: String? = nil, budget: Budget? = nil
    ) async throws -> Run<Root.Output> {
        try await self.run(agent, input, session: session, key: key, budget: budget, files: [])
    }

    /// Starts a run with further options, and returns once it is durable.
    ///
    /// - Parameters:
    ///   - agent: gives the name and the types.
    ///   - input: the run's input.
    ///   - session: the runs of a session share a conversation, and execute one at a time.
    ///   - key: a repeat with the same key attaches to the same run. With another input it throws `conflict`.
    ///   - budget: what the run and its descendants may use together.
    ///   - files: images and documents for the agent's model.
    ///   - labels: up to 16 texts to find the run by.
    ///   - priority: from -1,000 to 1,000. Waiting runs with a higher one start first.
    ///   - user: the end user on whose behalf the run is started.
    ///   - onBusy: what happens if the session is executing another run.
    ///   - base: the base that a new workspace begins with, instead of `default`.
    @_disfavoredOverload
    public func run<Root: Agent>(
        _ agent: Root, _ input: Root.Input, session: String? = nil, key: String? = nil, budget: Budget? = nil,
        files: [InputFile] = [], labels: [String: String] = [:], priority: Int = 0, user: String? = nil,
        onBusy: OnBusy = .queue, base: String? = nil
    ) async throws -> Run<Root.Output> {
        var body = try Self.body(
            of: agent, input, session: session, budget: budget, labels: labels, priority: priority, user: user)
        if !files.isEmpty { body["files"] = ExactJSON(encoding: files.map(\.fields)) }
        body["base"] = base.map(ExactJSON.string)
        if onBusy != .queue { body["on_busy"] = .string(onBusy.rawValue) }
        let id = try await self.start(agent.name, body: body, key: key)
        return Run(handle: RemoteRun(id: id, cursor: nil, client: self, isRetriedWithStep: key == nil))
    }

    /// The body that starts a run. It omits the fields that have their defaults.
    static func body<Root: Agent>(
        of agent: Root, _ input: Root.Input, session: String?, budget: Budget?, labels: [String: String], priority: Int,
        user: String?
    ) throws -> [String: ExactJSON] {
        try requireName(of: agent)
        var body = ["input": try ExactJSON(input, as: "the input of \(agent.name)")]
        body["session"] = session.map(ExactJSON.string)
        body["budget"] = budget.map { ExactJSON(encoding: $0) }
        body["user"] = user.map(ExactJSON.string)
        if !labels.isEmpty { body["labels"] = ExactJSON(encoding: labels) }
        if priority != 0 { body["priority"] = .integer(priority) }
        return body
    }

    /// An existing run. Its events are read from the start, or after an event's ``AgentEvent/cursor``.
    public func attach<Output>(to id: String, output: Output.Type = Output.self, after cursor: String? = nil)
        -> Run<Output>
    {
        Run(handle: RemoteRun(id: id, cursor: cursor, client: self))
    }

    /// Returns the id of the run. In a step's further try, it is that of the failed run's retry.
    func start(_ agent: String, body: [String: ExactJSON], key: String?) async throws -> String {
        try AgentTable.check(name: agent)
        try TypedTurn.forbid("start a run", instead: "context.start")
        let request = NodeAPI.Request(
            post: .object(body), to: "/v1/agents/\(agent)/run", headers: [("Prefer", "respond-async")])
        return try await ClientCalls.once("start", path: request.path, body: request.body) {
            try await self.start(agent, by: request, session: body["session"]?.string, key: key)
        }
    }

    private func start(_ agent: String, by request: NodeAPI.Request, session: String?, key: String?) async throws
        -> String
    {
        let answer = try await self.sendOnce(request, key: key) {
            if self.prefixes[agent] == nil {
                // The prefix only saves time, so the start goes ahead without it.
                let node = self.failover.current
                let contract = try? await node.send(.init("GET", "/v1/agents/\(agent)"), timeout: .seconds(1))
                if let contract { self.prefixes.note(contract, about: agent) }
            }
            return self.prefixes[agent, session: session] ?? ""
        }
        self.prefixes.note(answer, about: agent)
        guard let id = (try? JSON.decode(ExactJSON.self, from: answer.body))?["id"]?.string else {
            throw AgentError(.invalidResponse, "the node's response has no run")
        }
        guard key == nil, let keys = DerivedKeys.current, keys.hasEarlierFailures else { return id }
        return try await self.lastTry(of: id, by: keys)
    }

    // MARK: Requests

    func send(_ request: NodeAPI.Request, isRepeatable: Bool = true) async throws -> ExactJSON {
        guard request.method != "GET" else { return try await self.exchange(request, isRepeatable: isRepeatable) }
        return try await ClientCalls.once(request.method.lowercased(), path: request.path, body: request.body) {
            try await self.exchange(request, isRepeatable: isRepeatable)
        }
    }

    func exchange(_ request: NodeAPI.Request, isRepeatable: Bool) async throws -> ExactJSON {
        try await self.retrying(isRepeatable: isRepeatable) { node in
            let body = try await node.send(request, timeout: NodeAPI.silenceDefault).body
            if body.isEmpty, request.method == "DELETE" { return .null }
            guard let json = try? JSON.decode(ExactJSON.self, from: body) else {
                throw AgentError(.invalidResponse, "the response of \(node.address.description) is not JSON")
            }
            return json
        }
    }

    /// Waits for an election, but fails at once when no node can be reached.
    func retrying<Value>(isRepeatable: Bool = true, _ ask: (NodeAPI) async throws -> Value) async throws -> Value {
        try await self.failover.ask(retryTime: Self.retryTime, isRepeatable: isRepeatable, ask)
    }

    static func idempotency(_ key: String?) throws(AgentError) -> (String, String) {
        let key = key ?? UUID().uuidString
        guard 1...128 ~= key.utf8.count, key.utf8.allSatisfy({ 0x20..<0x7F ~= $0 }) else {
            throw AgentError(.invalidArgument, "a key has 1 to 128 printable ASCII characters")
        }
        return ("Idempotency-Key", key)
    }
}

extension NodeAPI.Request {
    init(post body: ExactJSON, to path: String, headers: [(String, String)] = []) {
        self.init("POST", path, headers: headers + [("Content-Type", "application/json")], body: JSON.encode(body))
    }
}
