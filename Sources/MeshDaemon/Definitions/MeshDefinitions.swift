internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshRuntime

/// Reads and applies definitions with regard to the ones that the mesh already has.
struct MeshDefinitions: Sendable {
    let runtime: Runtime

    private var agents: [ActorDefinition] { self.runtime.definitions(ofKind: AgentDefinitions.kind) }

    func read(_ files: DefinitionFiles) throws(MeshError) -> [ActorDefinition] {
        try AgentDefinitions.read(files, beside: self.agents)
    }

    func apply(_ definitions: [ActorDefinition]) async throws -> [DefinitionView] {
        self.withWarnings(try await self.runtime.apply(definitions), for: definitions)
    }

    func preview(_ definitions: [ActorDefinition]) async throws -> [DefinitionView] {
        self.withWarnings(try await self.runtime.preview(definitions), for: definitions)
    }

    private func withWarnings(_ views: [DefinitionView], for definitions: [ActorDefinition]) -> [DefinitionView] {
        zip(views, AgentDefinitions.warnings(for: definitions, beside: self.agents)).map { view, warnings in
            var view = view
            view.warnings = warnings.isEmpty ? nil : warnings
            return view
        }
    }
}
