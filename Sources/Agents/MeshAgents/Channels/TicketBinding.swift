internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshModels
internal import MeshRuns
internal import MeshSandbox
internal import MeshStore

/// Says that a session belongs to a ticket. Only a channel writes it. This is a stored format.
struct TicketBinding: Codable, Equatable, Sendable {
    /// `TicketSource.key`.
    var source: String
    var number: Int

    private enum CodingKeys: String, CodingKey { case source, number }

    static func stored(forSessionAt path: ActorPath, using actors: ActorClient) async throws -> KeptValue<TicketBinding>
    {
        try await KeptValue(at: SystemPath.tool("binding", digest(path.description)), using: actors)
    }

    /// What the sandboxes of a run may reach. A child works for the ticket of its root.
    static func repository(ofRun id: String, using actors: ActorClient) async throws -> TicketRepository? {
        guard let own = try await actors.record(of: id) else { return nil }
        var root = (id: id, record: own)
        var callees: Set<String> = []
        while let parent = root.record.parent?.run {
            callees.insert(root.record.agent)
            guard let record = try await actors.record(of: parent) else { return nil }
            root = (parent, record)
        }
        guard let session = root.record.session, !own.isTrial,
            case let path = try SessionPath.path(
                ofSession: session, agent: root.record.agent, owner: root.record.owner),
            let binding = try await self.stored(forSessionAt: path, using: actors).value,
            let definition = actors.mesh.definition(named: AgentCatalog.key(of: root.record.agent)),
            let source = TicketSource.all(in: definition).first(where: { $0.key == binding.source })
        else { return nil }
        // The agent of another team gets no access by being called.
        let teams = callees.compactMap { actors.mesh.definition(named: AgentCatalog.key(of: $0))?.team }
        guard teams.allSatisfy({ $0 == definition.team }) else { return nil }
        // The sender of a webhook may be able to choose the session's name.
        guard let origin = try await actors.variables(ofRun: root.id),
            origin["channel"] == nil || origin["channel"]?["type"]?.string == source.forge.kind.rawValue
        else { return nil }
        return TicketRepository(
            url: source.cloneURL, branch: TicketSource.branch(of: binding.number), token: source.forge.token,
            allowsPrivate: source.forge.allowsPrivate, ownCommits: TicketCommits(session: path, actors: actors))
    }
}
