internal import Logging
internal import MeshAPI
internal import MeshRuns
internal import MeshSupport
internal import Synchronization

/// A run in this process. Steps and children are plain calls, and values keep their types.
final class LocalRun: AgentHost, StepOutput {
    private struct Expired: Error {}

    private struct State {
        var undos: [(key: String, undo: Undo)] = []
        /// The latest signals that it has received, since their branches may yet lose a race.
        var received: [(key: String, letter: Mailbox.Letter)] = []
        /// The open steps that have chunks to withdraw.
        var streaming: Set<String> = []
        var hasTimedOut = false
        /// How often the run has continued as new.
        var generation = 0
    }

    private static let lastNumber = Atomic(0)
    /// Keeps the idempotency keys of two processes apart.
    private static let process = String(UInt64.random(in: 0 ... .max), radix: 16)

    private let system: AgentSystem
    private let parent: LocalRun?
    /// Nil if the run has no readers.
    private let tree: RunTree?
    private let origin: AgentEvent.Origin
    private let number: Int
    private let depth: Int
    private let callees: [any Agent]
    private let payload: Payload
    private let receiver: ChunkReceiver?
    private let chunkCount = Atomic(0)
    private let undoesOnFailure: Atomic<Bool>
    private let state = Mutex(State())
    let variables: [String: ExactJSON]

    init(
        _ agent: some Agent, _ input: Payload, system: AgentSystem, id: String? = nil, tree: RunTree? = nil,
        parent: LocalRun? = nil, variables: [String: ExactJSON] = [:], receiver: ChunkReceiver? = nil
    ) {
        let number = Self.lastNumber.add(1, ordering: .relaxed).newValue
        self.origin = AgentEvent.Origin(
            run: id ?? "local-\(number)", agent: agent.name, parentRun: parent?.id, parentAgent: parent?.agent)
        self.system = system
        self.parent = parent
        self.tree = tree ?? parent?.tree
        self.number = number
        self.depth = parent.map { $0.depth + 1 } ?? 0
        self.callees = agent.callees
        self.payload = input
        self.variables = variables
        self.receiver = receiver
        self.undoesOnFailure = Atomic(agent.undoesOnFailure || parent?.undoesAll == true)
    }

    var id: String { self.origin.run }
    var agent: String { self.origin.agent }
    private var undoesAll: Bool { self.undoesOnFailure.load(ordering: .relaxed) }
    var session: String? { nil }
    var worker: WorkerRun? { nil }
    var input: ExactJSON { (try? ExactJSON(unchecked: self.payload, as: "")) ?? .null }
    /// Nothing is replayed, so a canceled branch may stop at once.
    var isOver: Bool { Task.isCancelled }

    /// Throws `AgentError` or `CancellationError`.
    func execute<Body: Agent>(_ agent: Body, _ input: Body.Input, timeout: Duration?) async throws -> Body.Output {
        try Task.checkCancellation()
        guard self.depth <= AgentLimits.callDepthMax else {
            throw AgentError(.tooDeep, "agents call agents more than \(AgentLimits.callDepthMax) levels deep")
        }
        self.emit(.started, self.payload)
        do {
            let own = agent.timeout
            let output = try await self.output(of: agent, input, limit: timeout.map { min($0, own ?? $0) } ?? own)
            self.leaveUndosToParent()
            self.emit(.completed, output)
            return output
        } catch {
            let wasCanceled = Task.isCancelled
            let undoes = wasCanceled || self.undoesAll || self.state.withLock { $0.hasTimedOut }
            let undoFailure = undoes ? await self.undo() : nil
            guard !wasCanceled else {
                self.emit(.canceled, ExactJSON.null)
                // A parent has its own reason for canceling a child, which this error would hide.
                if let undoFailure, self.parent == nil { throw undoFailure }
                throw CancellationError()
            }
            let failure = undoFailure ?? AgentError(thrown: error)
            self.emit(.failed, failure)
            throw failure
        }
    }

    /// Executes the agent again whenever it continues as new.
    private func output<Body: Agent>(of agent: Body, _ input: Body.Input, limit: Duration?) async throws -> Body.Output
    {
        var input = input
        var run = RunContext(self)
        while true {
            do {
                guard let limit else { return try await agent.execute(input, in: run) }
                return try await self.limited(to: limit) { [input, run] in try await agent.execute(input, in: run) }
            } catch let next as ContinueAsNew {
                self.state.withLock { $0 = State(generation: $0.generation + 1) }
                let what = "the next input of \(self.agent)"
                input = try convert(next.input, code: .invalidInput, as: what)
                run = RunContext(self, input: try ExactJSON(unchecked: input, as: what))
                await Task.yield()
                try Task.checkCancellation()
            }
        }
    }

    private func leaveUndosToParent() {
        guard let parent = self.parent, parent.undoesAll else {
            // The undos of its children refer to this run.
            return self.state.withLock { $0.undos = [] }
        }
        let undos = self.state.withLock { exchange(&$0.undos, with: []) }
        if !undos.isEmpty { parent.addUndo(of: self.agent) { _ in try await self.execute(undos.reversed()) } }
    }

    /// Returns the error `undo_failed`, if any.
    private func undo() async -> AgentError? {
        let undos = self.state.withLock { exchange(&$0.undos, with: []) }
        guard !undos.isEmpty else { return nil }
        // The run's own task has been canceled.
        do { try await Task { try await self.execute(undos.reversed()) }.value } catch {
            let failure = AgentError(.undoFailed, "not every step was undone: \(error)")
            self.system.logger.warning("run \(self.id) of \(self.agent): \(failure)")
            return failure
        }
        return nil
    }

    func become(_ name: String, _ input: some Encodable & Sendable, in run: RunContext) async throws -> Payload? {
        guard name == self.agent else { return nil }
        let agent = try self.find(name)
        if agent.undoesOnFailure { self.undoesOnFailure.store(true, ordering: .relaxed) }
        guard let limit = agent.timeout else { return try await agent.execute(converting: input, in: run) }
        return try await self.limited(to: limit) { try await agent.execute(converting: input, in: run) }
    }

    private func limited<Value: Sendable>(to limit: Duration, _ body: @escaping @Sendable () async throws -> Value)
        async throws -> Value
    {
        do { return try await withTimeout(limit, throwing: Expired(), body) } catch is Expired {
            self.state.withLock { $0.hasTimedOut = true }
            throw AgentError(.timeout, "\(self.agent) took longer than \(limit)")
        }
    }

    private func find(_ name: String) throws(AgentError) -> any Agent {
        let known = self.callees.first { $0.name == name && !($0 is any Reference) }
        if let known { return known }
        if let parent = self.parent { return try parent.find(name) }
        if let registered = self.system.table.agents[name] { return registered }
        throw AgentError(.notFound, "there is no agent '\(name.prefix(64))'", hint: "pass it to AgentSystem(agents:)")
    }

    private func emit(_ kind: AgentEvent.Kind, _ payload: @autoclosure () -> Payload, step: String? = nil) {
        self.tree?.events.add(AgentEvent(kind: kind, step: step, cursor: nil, origin: self.origin, payload: payload()))
    }

    // MARK: Children

    func ask<Child: Agent>(
        _ agent: Child, _ input: Child.Input, timeout: Duration?, chunks: ChunkReceiver?, in run: RunContext
    ) async throws -> Child.Output {
        try await LocalRun(agent, input, system: self.system, parent: self, receiver: chunks)
            .execute(agent, input, timeout: timeout)
    }

    func call(_ child: ChildCall, as step: StepIdentity) async throws -> ExactJSON {
        guard child.session == nil, child.budget == nil else {
            throw AgentError(.unsupported, "sessions and budgets need a mesh", hint: "attach a MeshWorker")
        }
        func call<Child: Agent>(_ agent: Child) async throws -> ExactJSON {
            let input: Child.Input = try convert(child.input, code: .invalidInput, as: "the input of \(child.agent)")
            let run = LocalRun(agent, input, system: self.system, parent: self, variables: child.variables)
            let output = try await run.execute(agent, input, timeout: child.timeout)
            return try ExactJSON(output, as: "the output of \(child.agent)")
        }
        return try await call(self.find(child.agent))
    }

    func detach(_ flow: FlowNode, _ input: ExactJSON, variables: [String: ExactJSON], id: String) throws -> String {
        let side = Flow<ExactJSON, ExactJSON> { builder in
            builder.callees = self.callees
            return flow
        }
        let name = self.agent
        let logger = self.system.logger
        let logged = FunctionAgent<ExactJSON, ExactJSON>(name) { input, run in
            do { return try await run.ask(side, input) } catch let error as AgentError {
                logger.warning("a diverted flow failed", metadata: ["flow": "\(name)", "error": "\(error)"])
                throw error
            }
        }
        return try self.system.run(logged, input).id
    }

    // MARK: Steps

    func step<Value: Codable & Sendable>(
        _ step: StepIdentity, options: StepOptions, _ body: (RunStep) async throws -> Value
    )
        async throws -> RunContext.Recorded<Value>
    {
        try Task.checkCancellation()
        let run = "\(self.number).\(self.state.withLock { $0.generation })"
        let running = RunStep(
            key: step.key, idempotencyKey: digest(Self.process, run, options.firstTry ?? step.key), output: self)
        defer { self.state.withLock { _ = $0.streaming.remove(step.key) } }
        do { return RunContext.Recorded(key: step.key, value: try await body(running)) } catch {
            throw Task.isCancelled ? CancellationError() : AgentError(thrown: error)
        }
    }

    func recordedResult(of key: String) -> ExactJSON? { nil }
    func addUndo(of key: String, _ undo: @escaping Undo) { self.state.withLock { $0.undos.append((key, undo)) } }
    func patched(_ name: String) -> Bool { true }

    func decode<Value: Decodable>(_ value: ExactJSON, of key: String, code: AgentError.Code, as what: String) throws
        -> Value
    {
        try convert(value, code: code, as: what)
    }

    func receive(_ name: String, timeout: Duration?, as step: StepIdentity) async throws -> ExactJSON {
        guard let tree = self.tree, self.parent == nil else {
            throw AgentError(
                .notDurable, "in one process, a child or a run started by `ask` cannot receive signals",
                hint: "start the agent with `run`, and send them with `signal`")
        }
        let letter = try await tree.mailbox.take(name, timeout: timeout)
        self.state.withLock { state in
            // A run in this process may be endless. No more signals could be put back than the mailbox holds.
            if state.received.count == Mailbox.countMax { state.received.removeFirst() }
            state.received.append((step.key, letter))
        }
        return letter.input
    }

    func returnSignals(below scopes: [String]) {
        let lost = self.state.withLock { state in
            defer { state.received.removeAll { scopes.contains(where: $0.key.hasPrefix) } }
            return state.received.filter { scopes.contains(where: $0.key.hasPrefix) }.map(\.letter)
        }
        if !lost.isEmpty { self.tree?.mailbox.putBack(lost) }
    }

    func sleep(for duration: Duration, as step: StepIdentity) async throws {
        try await Task.sleep(for: .milliseconds(duration.timerMilliseconds))
    }

    /// A process without a mesh has no credentials, so its own code answers every question.
    func ask(_ prompt: String, schema: ExactJSON, timeout: Duration?, approvers: Approvers?, as step: StepIdentity)
        async throws -> Answer
    {
        guard let tree = self.tree else {
            throw AgentError(
                .notDurable, "a run started by `ask` cannot wait for a person",
                hint: "start it with `run`, and answer with `resume`")
        }
        let question = Question(
            id: "\(self.id):\(step.key)", prompt: prompt, schema: schema, run: self.id, agent: self.agent,
            step: step.key, deadline: timeout.map { wallTime(wallClock() + $0.timerMilliseconds) })
        let ask: @Sendable () async throws -> Answer = {
            try await tree.ask(question) { self.emit(.inputRequired, question, step: step.key) }
        }
        guard let timeout else { return try await ask() }
        let expired = AgentError(.questionExpired, "nobody answered within \(timeout)")
        return try await withTimeout(timeout, throwing: expired, ask)
    }

    // MARK: Events

    func yield(_ chunk: Payload) throws {
        self.emit(.chunk, chunk, step: "body")
        try self.receiver?(chunk, self.chunkCount.add(1, ordering: .relaxed).oldValue)
    }

    func report(progress: Payload) { self.emit(.progress, progress, step: "body") }
    func chunk(_ text: String, key: String) {
        self.state.withLock { _ = $0.streaming.insert(key) }
        self.emit(.chunk, text, step: key)
    }

    func reset(key: String) {
        if self.state.withLock({ $0.streaming.remove(key) }) != nil { self.emit(.reset, ExactJSON.null, step: key) }
    }

    func progress(_ value: ExactJSON, key: String) { self.emit(.progress, value, step: key) }
}
