internal import MeshAPI
internal import MeshSupport

/// An idempotency key that names a session: the prefix, the percent-encoded name, a slash and any text.
///
/// The key's run lies beside that session. The name comes from the key and not from the request, so the same key with
/// another session still finds that run and is refused. This is a stored format.
enum SessionKey {
    /// The random digits make it unlikely that a caller's own key begins like this.
    static let prefix = "in-3f86d1c7a95e-"

    static func session(namedBy key: String) -> String? {
        guard key.utf8.starts(with: Self.prefix.utf8) else { return nil }
        return percentDecoded(key.dropFirst(Self.prefix.count).prefix { $0 != "/" })
    }
}

extension AgentService {
    /// The prefix for a client's next keys. Nil for workers and flows, whose runs gain more from staying near their
    /// workers.
    package func sessionKeyPrefix(for agent: String) -> String? {
        self.engine.agent(agent)?.model != nil ? SessionKey.prefix : nil
    }
}
