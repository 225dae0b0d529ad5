package import MeshAPI
package import MeshEngine
package import MeshRuns

/// Executes `ctx.search`. A worker reaches the pipelines that a definition of its agent could name.
package struct WorkerSearch: PipelineSearch {
    private let memory: MemoryService

    package init(_ memory: MemoryService) { self.memory = memory }

    package func passages(
        for search: WorkerFrame.Search, as permissions: Permissions, step: RunStep, in run: RunContext
    ) async throws -> JSONValue {
        guard 1...RAGSpec.resultsMax ~= search.limit ?? 1 else {
            throw AgentError(.invalidArgument, "'top_k' is from 1 to \(RAGSpec.resultsMax)")
        }
        guard permissions.mayUse(resource: RAGSpec.key(of: search.pipeline)) else {
            throw RAGPipeline.missing(search.pipeline)
        }
        let filter = try MetadataFilter(search.filter)
        return try await StepFindings.recording(step, in: run) {
            JSONValue(
                encoding: try await self.memory.pipeline(search.pipeline).query(
                    search.query, limit: search.limit, filter: filter))
        }
    }
}
