public import MeshAPI
internal import MeshEngine
public import MeshModels
package import MeshStore

/// What agents keep beyond a session, as one node offers it: semantic and episodic memory, and RAG pipelines.
public struct MemoryService: Sendable {
    /// The client for the node's mesh, also in an ephemeral run.
    package let actors: ActorClient
    package let models: ModelClient
    let indexes = VectorIndexCache()
    /// Each caller has its own semantic and episodic memory. RAG pipelines are shared.
    package private(set) var owner: String?
    /// Limits the RAG pipelines to those of one namespace.
    package private(set) var namespace: String?

    public init(mesh: any MeshClient, models: ModelClient) {
        self.actors = ActorClient(mesh: mesh)
        self.models = models
    }

    public func owned(by owner: String?) -> MemoryService {
        var service = self
        service.owner = owner
        return service
    }

    public func limited(to namespace: String?) -> MemoryService {
        var service = self
        service.namespace = namespace
        return service
    }

    package func log(ofSemantic agent: String) -> MemoryLog {
        MemoryLog(actors: self.actors, path: SystemPath.memory("semantic", agent))
    }

    package func collection(_ semantic: MemorySpec.Semantic, of agent: String) -> VectorCollection {
        VectorCollection(
            set: "semantic", name: agent, embeddings: semantic.embeddings, external: semantic.store, service: self)
    }
}
