internal import MeshAPI
package import MeshEngine
internal import MeshJournal
internal import MeshRunActors
internal import MeshStore

/// A channel's session whose name a caller has given. The caller's own session of that name is another one.
package struct ChannelSession: Codable, Sendable {
    /// The type of the channel.
    package var type: String
    /// The value of `owner` that names it. Nil if the caller may not read it, and is not told whether it exists.
    package var owner: String?

    /// Nil if no channel of the agent can have the session, or if the caller reaches it by its name alone.
    package static func find(_ name: String, of agent: String, for service: AgentService) async throws -> Self? {
        try service.permissions.checkMayUse(agent)
        let definition = service.actors.mesh.definition(named: AgentCatalog.key(of: agent))
        let channels = (try? definition.map(ChannelInbox.channels)) ?? []
        for channel in channels where channel.caller.id != service.caller.id && channel.mayName(session: name) {
            let owner = channel.caller.id ?? ""
            guard let owners = try? service.viewing(owner) else { return Self(type: channel.kind.rawValue) }
            if try await owners.hasSession(name, of: agent) { return Self(type: channel.kind.rawValue, owner: owner) }
        }
        return nil
    }
}

extension Channel {
    fileprivate func mayName(session: String) -> Bool {
        let patterns = self.kind.sessionPrefixes.map { $0 + "*" } + [self.rules.sessionPattern].compactMap(\.self)
        return patterns.contains { Caller.matches(session, $0) }
    }
}

extension AgentService {
    /// Whether a run or a put of the caller has begun the session.
    package func hasSession(_ name: String, of agent: String) async throws -> Bool {
        let gate = try await self.sessionQueue.gate(at: self.path(ofSession: name, agent: agent))
        return gate.isListed || gate.conversation.count + gate.running.count > 0
    }
}
