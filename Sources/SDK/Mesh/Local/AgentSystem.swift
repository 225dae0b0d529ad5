public import Logging
public import MeshAPI
internal import MeshRuns
public import ServiceLifecycle
internal import Synchronization

/// Runs agents and flows in this process, without a journal.
///
/// ```swift
/// let system = AgentSystem()
/// let text = try await system.ask(Shout(), "hello")
/// for try await event in try system.run(Shout(), "hello") { print(event.agent, event.kind) }
/// ```
public final class AgentSystem: Service {
    private struct State {
        var runs: [String: LocalHandle] = [:]
        var isShutDown = false
    }

    let table: AgentTable
    let logger: Logger
    private let state = Mutex(State())

    /// Creates a system. Agents that are called as values need no registration.
    public init(logger: Logger = Logger(label: "mesh.agents")) { (self.table, self.logger) = (AgentTable(), logger) }

    /// Creates a system in which these agents can also be called by name. A repeated name throws `duplicate_name`.
    public init(agents: [any Agent], logger: Logger = Logger(label: "mesh.agents")) throws(AgentError) {
        self.table = try AgentTable(agents)
        self.logger = logger
    }

    /// The cards of the registered agents, by name.
    public var agents: [String: AgentCard] { self.table.agents.mapValues(\.card) }

    /// Runs an agent in the calling task, and returns its output. Canceling the task cancels the whole call tree.
    @concurrent
    public func ask<Root: Agent>(_ agent: Root, _ input: Root.Input, timeout: Duration? = nil) async throws
        -> Root.Output
    {
        try await LocalRun(agent, input, system: self).execute(agent, input, timeout: timeout)
    }

    /// Starts an agent in a task of its own. The `id` of a run that has not ended throws `duplicate_run`.
    public func run<Root: Agent>(_ agent: Root, _ input: Root.Input, id: String? = nil, timeout: Duration? = nil)
        throws(AgentError) -> Run<Root.Output>
    {
        let tree = RunTree()
        let root = LocalRun(agent, input, system: self, id: id, tree: tree)
        return try self.state.withLock { state throws(AgentError) in
            guard !state.isShutDown else { throw AgentError(.unavailable, "the agent system has been shut down") }
            guard state.runs[root.id] == nil else {
                throw AgentError(.duplicateRun, "the run '\(root.id)' is in progress", hint: "choose another id")
            }
            let task = Task<Result<Payload, AgentError>, Never> {
                let result: Result<Payload, AgentError>
                do { result = .success(try await root.execute(agent, input, timeout: timeout)) } catch {
                    result = .failure(error as? AgentError ?? .aborted(root.id))
                }
                self.state.withLock { $0.runs[root.id] = nil }
                tree.finish(result, wasAborted: Task.isCancelled)
                return result
            }
            let handle = LocalHandle(id: root.id, tree: tree, task: task)
            state.runs[root.id] = handle
            return Run(handle: handle)
        }
    }

    /// Cancels a run with all its children, and waits until they have ended. False if no such run is in progress.
    @discardableResult
    public func abort(_ id: String) async -> Bool {
        guard let handle = self.state.withLock({ $0.runs[id] }) else { return false }
        await handle.abort()
        return true
    }

    /// Aborts all runs, and refuses new ones.
    public func shutdown() async {
        let handles = self.state.withLock { state in
            state.isShutDown = true
            return Array(state.runs.values)
        }
        let wasCanceled = Task.isCancelled
        for handle in handles { handle.task.cancel() }
        // The caller belongs to one of the runs, and would wait for itself.
        if !wasCanceled, Task.isCancelled { return }
        for handle in handles { await handle.abort() }
    }

    /// Waits for a graceful shutdown or a cancellation, and then shuts the system down.
    public func run() async throws {
        try? await gracefulShutdown()
        await self.shutdown()
    }
}

private struct LocalHandle: RunHandle {
    let id: String
    let tree: RunTree
    let task: Task<Result<Payload, AgentError>, Never>

    func events() -> any EventSource { self.tree.events }
    func state() -> (status: RunStatus, questions: [Question]) { self.tree.summary }
    func resume(_ answer: Answer, question: String?) throws { try self.tree.answer(question, with: answer) }
    func signal(_ name: String, input: ExactJSON) throws { try self.tree.signal(name, input: input) }

    func output() async throws -> Payload {
        try await withTaskCancellationHandler {
            try await self.task.value.get()
        } onCancel: {
            self.task.cancel()
        }
    }

    func abort() async {
        let wasCanceled = Task.isCancelled
        self.task.cancel()
        // The caller belongs to this run, and would wait for itself.
        if !wasCanceled, Task.isCancelled { return }
        _ = await self.task.value
    }
}
