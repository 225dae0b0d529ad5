internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshRuntime
internal import MeshServing

/// Reads and applies definitions with regard to the ones that the mesh already has.
struct MeshDefinitions: Sendable {
    let runtime: Runtime
    let serving: ServingService

    private var agents: [ActorDefinition] { AgentDefinitions.kinds.flatMap { self.runtime.definitions(ofKind: $0) } }

    func read(_ files: DefinitionFiles) throws(MeshError) -> [ActorDefinition] {
        try AgentDefinitions.read(files, beside: self.agents, kinds: ServingDefinitions.readers)
    }

    func apply(_ definitions: [ActorDefinition]) async throws -> [DefinitionView] {
        let definitions = self.keepingOrigins(definitions)
        return await self.withWarnings(try await self.runtime.apply(definitions), for: definitions)
    }

    func preview(_ definitions: [ActorDefinition]) async throws -> [DefinitionView] {
        let definitions = self.keepingOrigins(definitions)
        return await self.withWarnings(try await self.runtime.preview(definitions), for: definitions)
    }

    private func keepingOrigins(_ definitions: [ActorDefinition]) -> [ActorDefinition] {
        definitions.map { $0.keepingOrigin(of: self.runtime.definition(named: $0.name)) }
    }

    private func withWarnings(_ views: [DefinitionView], for definitions: [ActorDefinition]) async -> [DefinitionView] {
        let unplaceable = await self.serving.warnings(for: definitions)
        let others = ([RAGSpec.kind] + ServingDefinitions.readers.keys).flatMap { self.runtime.definitions(ofKind: $0) }
        let ofAgents = AgentDefinitions.warnings(for: definitions, beside: self.agents + others)
        let ofActors = definitions.map { $0.pathWarnings + $0.commandWarnings }
        let all = definitions.indices.map { ofAgents[$0] + unplaceable[$0] + ofActors[$0] }
        return zip(views, all).map { view, warnings in
            var view = view
            view.warnings = warnings.isEmpty ? nil : warnings
            return view
        }
    }
}
