public import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
public import MeshKnowledge
internal import MeshPlacement
internal import MeshStore

/// What needs an agent's definition, or the state of tools.
extension MemoryService {
    public var meshExtension: MeshExtension {
        let actors: [SystemPath: any InlineActor] = [.memory: MemoryLogActor(), .tool: ToolStateActor()]
        return MeshExtension(
            handlers: actors.map {
                HandlerKind(name: $0.rawValue, execution: .inline($1), mailboxLimit: 100_000, idleTimeout: .seconds(60))
            })
    }

    /// The passages of an agent's semantic memory that are nearest to `query`, whatever their score.
    /// With an end user, it searches that user's passages. With a session, only those that the session has stored.
    public func search(_ query: String, ofAgent agent: String, session: String?, user: String?, limit: Int)
        async throws -> [Passage]
    {
        let semantic = try self.semantic(of: agent)
        var filters = MemoryScope(
            agent, isPerSession: semantic.isPerSession == true, session: session, owner: self.owner,
            user: user.map { EndUser($0, owner: self.owner) }
        ).recalled
        filters[0].metadata["session"] = session.map(JSONValue.string)
        return try await self.collection(semantic, of: agent).search(query, among: filters, limit: limit)
    }

    /// Deletes what one run has added to an agent's semantic memory, or all of it, whatever the owner.
    public func forget(run: String?, ofAgent agent: String) async throws {
        try await self.collection(self.semantic(of: agent), of: agent).remove(source: run)
    }

    private func semantic(of agent: String) throws -> MemorySpec.Semantic {
        guard let semantic = try self.spec(of: agent)?.memory.semantic else {
            throw MeshError(
                .notFound, "there is no agent '\(agent.prefix(64))' with semantic memory",
                hint: "give it spec.memory.semantic")
        }
        return semantic
    }

    /// Nil unless the name belongs to a `kind: Agent`.
    func spec(of agent: String) throws -> AgentSpec? {
        guard
            case .named(AgentDefinitions.kind, let compiled)? = self.actors.mesh.definition(
                named: AgentCatalog.key(of: agent))?.handler
        else { return nil }
        return try AgentSpec(compiled: compiled)
    }
}
