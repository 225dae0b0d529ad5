internal import MeshAPI
internal import MeshRuns

/// What typed agents need of a run's host, besides its steps.
protocol AgentHost: RunHost {
    /// Takes the chunk at a position of a child's stream. After a crash of the child, positions repeat.
    typealias ChunkReceiver = @Sendable (Payload, _ position: Int) throws -> Void

    func ask<Child: Agent>(
        _ agent: Child, _ input: Child.Input, timeout: Duration?, chunks: ChunkReceiver?, in run: RunContext
    ) async throws -> Child.Output
    func report(progress: Payload)
    /// Passes on a chunk of a streaming agent.
    func yield(_ chunk: Payload) async throws
}

extension RunContext {
    var agentHost: any AgentHost {
        get throws(AgentError) {
            if let local = self.host as? LocalRun { return local }
            if let worker = self.host as? WorkerRun { return worker }
            throw AgentError(.unsupported, "typed agents run in an AgentSystem or a MeshWorker")
        }
    }
}
