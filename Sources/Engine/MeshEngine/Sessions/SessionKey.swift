internal import MeshAPI
internal import MeshSupport

/// An idempotency key that names a session: the prefix, the percent-encoded name, a slash and any text.
///
/// The key's run lies beside that session. The name comes from the key and not from the request, so the same key with
/// another session still finds that run and is refused. This is a stored format.
enum SessionKey {
    /// The random digits make it unlikely that a key of 0.4.0 begins like this. Such a key would get a second run.
    static let prefix = "in-3f86d1c7a95e-"

    static func session(namedBy key: String) -> String? {
        guard key.utf8.starts(with: Self.prefix.utf8) else { return nil }
        return percentDecoded(key.dropFirst(Self.prefix.count).prefix { $0 != "/" })
    }
}

extension AgentService {
    /// Nil while an older member would derive another id from such a key. The runs of workers and flows gain more from
    /// staying near their workers.
    package func sessionKeyPrefix(for agent: String) -> String? {
        self.engine.mesh.supports(.joinedCommits) && self.engine.agent(agent)?.model != nil ? SessionKey.prefix : nil
    }
}
