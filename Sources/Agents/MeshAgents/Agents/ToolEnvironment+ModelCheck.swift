internal import MeshCore
internal import MeshKnowledge
public import MeshModels

extension ToolEnvironment {
    /// Makes one small call to each model of a `kind: Agent`, and one search of each of its pipelines and memories.
    public func checkModels(of agent: String) async throws -> [ModelCheck] {
        let service = try self.memory()
        guard let spec = try service.spec(of: agent) else {
            throw MeshError(
                .invalidArgument, "'\(agent.prefix(64))' is a flow or a worker's function, and has no spec.model",
                hint: "name a definition of kind Agent")
        }
        async let chats = service.models.check(spec.model, needsTools: !spec.tools.isEmpty)
        let named = spec.tools.compactMap { if case .builtin(let tool) = $0.action { tool.pipeline } else { nil } }
        let searches = await withTaskGroup(of: ModelCheck.self) { group in
            for name in Set(named + [spec.memory.knowledge?.pipeline].compactMap(\.self)) {
                group.addTask { await service.check(pipeline: name) }
            }
            if let semantic = spec.memory.semantic {
                group.addTask { await service.check(semantic, of: agent) }
            }
            return await group.reduce(into: []) { $0.append($1) }.sorted { $0.searched ?? "" < $1.searched ?? "" }
        }
        return await chats + searches
    }
}

extension MemoryService {
    private static let probe = "What is the weather in Paris?"

    fileprivate func check(pipeline name: String) async -> ModelCheck {
        await .of(try? self.pipeline(name).spec.embeddings, searching: "the RAG pipeline '\(name)'") {
            let hasDocuments = try await self.pipeline(name).probe(Self.probe)
            return hasDocuments ? nil : RAGPipeline.warning(ofEmpty: name)
        }
    }

    fileprivate func check(_ semantic: MemorySpec.Semantic, of agent: String) async -> ModelCheck {
        await .of(semantic.embeddings, searching: "the semantic memory") {
            _ = try await self.collection(semantic, of: agent).search(Self.probe, limit: 1)
            return nil
        }
    }
}
