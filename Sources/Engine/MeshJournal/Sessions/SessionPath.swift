package import MeshAPI
package import MeshCore
internal import MeshRuns
package import MeshStore
internal import MeshSupport

/// What the path of a session's actor says.
package struct SessionPath {
    package let path: ActorPath
    package let agent: String
    package let name: String
    private let ownerDigest: String?

    package init?(_ path: ActorPath) {
        let parts = path.segments.map(String.init)
        guard parts.count >= 4, parts[1] == SystemPath.session.rawValue, let name = percentDecoded(parts[3]) else {
            return nil
        }
        self.path = path
        self.agent = parts[2]
        self.name = name
        self.ownerDigest = parts.dropFirst(4).first
    }

    /// The path of a session's actor.
    package static func path(ofSession session: String, agent: String, owner: String?) throws(MeshError) -> ActorPath {
        guard SystemPath.isSegment(agent) else { throw MeshError(.notFound, "there is no agent '\(agent.prefix(64))'") }
        let name = try SystemPath.segment(ofSession: session)
        return owner.map { SystemPath.session(agent, name, digest($0)) } ?? SystemPath.session(agent, name)
    }

    /// The actor that keeps the session's copy in an external store.
    package var copy: ActorPath { SystemPath.copy(self.agent, digest(self.path.description)) }

    /// The actor that writes that copy to a file of this node.
    package func copy(on node: String) -> ActorPath { SystemPath.copy(self.agent, digest(self.path.description), node) }

    /// The logs that have the session's episodes among those of other sessions.
    package func sharedEpisodes(of user: EndUser?) -> [ActorPath] {
        [SystemPath.episodes(of: self.agent, ownerDigest: self.ownerDigest)]
            + (user.map { [SystemPath.episodes(of: self.agent, user: $0)] } ?? [])
    }
}

/// Tells a `SessionPath.copy` that its session has changed. It waits in mailboxes, so it is a stored format.
package struct SessionChange: Codable, Sendable {
    package var session: String
    package var owner: String?
    /// How often the store has failed since the change.
    package var failures = 0
    /// Only in what the actor passes on to the one on the node that has the store's file.
    package var store: JSONValue?

    package init(of path: ActorPath, owner: String?) { (self.session, self.owner) = (path.description, owner) }

    private enum CodingKeys: String, CodingKey { case session, owner, failures, store }
}

extension SystemPath {
    package static func episodes(of agent: String, ownerDigest: String?) -> ActorPath {
        ownerDigest.map { SystemPath.memory("episodes", agent, $0) } ?? SystemPath.memory("episodes", agent)
    }

    /// Its trace also stands for the user's semantic memory at this agent.
    package static func episodes(of agent: String, user: EndUser) -> ActorPath {
        SystemPath.memory("user", agent, user.key)
    }
}
