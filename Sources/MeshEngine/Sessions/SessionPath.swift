package import MeshCore
internal import MeshStore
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
        (self.path, self.agent, self.name, self.ownerDigest) = (path, parts[2], name, parts.dropFirst(4).first)
    }

    /// The logs that have the session's episodes among those of other sessions.
    package func sharedEpisodes(of user: EndUser?) -> [ActorPath] {
        [SystemPath.episodes(of: self.agent, ownerDigest: self.ownerDigest)]
            + (user.map { [SystemPath.episodes(of: self.agent, user: $0)] } ?? [])
    }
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
