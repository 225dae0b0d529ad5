package import MeshAPI
package import MeshRuns

/// Searches RAG pipelines for workers. The pipelines lie in a module above the engine.
package protocol PipelineSearch: Sendable {
    /// The passages, as the result of `step`.
    func passages(for search: WorkerFrame.Search, as permissions: Permissions, step: RunStep, in run: RunContext)
        async throws -> JSONValue
}
