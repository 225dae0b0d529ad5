internal import MeshAPI
internal import MeshRuns

/// What typed agents need of a run's host, besides its steps.
protocol AgentHost: RunHost {
    /// Takes the chunk at a position of a child's stream. After a crash of the child, positions repeat.
    typealias ChunkReceiver = @Sendable (Payload, _ position: Int) throws -> Void
    /// Undoes one step.
    typealias Undo = @Sendable (any AgentHost) async throws -> Void

    /// Nil in a process without a mesh.
    var worker: WorkerRun? { get }

    /// Continues a run of an `AgentReference` as a run of the agent that it stands for. Nil if this is another run.
    func become(_ name: String, _ input: some Encodable & Sendable, in run: RunContext) async throws -> Payload?
    func step<Value: Codable & Sendable>(
        _ step: StepIdentity, options: StepOptions, _ body: (RunStep) async throws -> Value
    ) async throws -> RunContext.Recorded<Value>
    /// The step with this key has completed.
    func addUndo(of key: String, _ undo: @escaping Undo)
    func patched(_ name: String) async throws -> Bool
    /// Converts what a wait has returned. A worker stalls the run if the value was meant for other code.
    func decode<Value: Decodable>(_ value: ExactJSON, of key: String, code: AgentError.Code, as what: String)
        async throws -> Value
    func ask<Child: Agent>(
        _ agent: Child, _ input: Child.Input, timeout: Duration?, chunks: ChunkReceiver?, in run: RunContext
    ) async throws -> Child.Output
    func report(progress: Payload)
    /// Passes on a chunk of a streaming agent.
    func yield(_ chunk: Payload) async throws
}

extension AgentHost {
    func step<Value: Codable & Sendable>(_ step: StepIdentity, once: Bool, _ body: (RunStep) async throws -> Value)
        async throws -> RunContext.Recorded<Value>
    {
        try await self.step(step, options: StepOptions(once: once), body)
    }
}

struct StepOptions {
    var once = false
    var isUndoable = false
    /// The key of the step's first try, if this is a further one.
    var firstTry: String?
}

extension RunContext {
    var worker: WorkerRun? { try? self.agentHost.worker }

    /// The daemon shares `RunContext`, whose module therefore cannot name typed agents.
    var agentHost: any AgentHost {
        get throws(AgentError) {
            if let host = self.host as? any AgentHost { return host }
            throw AgentError(.unsupported, "typed agents run in an AgentSystem or a MeshWorker")
        }
    }
}
