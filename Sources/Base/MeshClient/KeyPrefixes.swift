internal import MeshSupport
internal import NIOHTTP1
internal import Synchronization

/// What nodes have suggested as the start of a client's own idempotency keys, by agent.
package final class KeyPrefixes: Sendable {
    /// A key has at most 128 bytes, of which a UUID takes 36.
    private static let bytesMax = 92

    private let latest = Mutex<[String: (plain: String, ofSessions: String?)]>([:])

    package init() {}

    /// Nil until a node has answered about the agent, and empty if it suggested nothing.
    package subscript(agent: String, session session: String? = nil) -> String? {
        guard let known = self.latest.withLock({ $0[agent] }) else { return nil }
        guard let session, let start = known.ofSessions else { return known.plain }
        let prefix = start + percentEncoded(session) + "/"
        return prefix.utf8.count <= Self.bytesMax ? prefix : known.plain
    }

    /// Takes the response with an agent's contract, or to the start of its run.
    package func note(_ answer: NodeAPI.Answer, about agent: String) {
        let plain = answer.headers.first(name: "Meshnode-Key-Prefix") ?? ""
        self.latest.withLock { $0[agent] = (plain, answer.headers.first(name: "Meshnode-Session-Key-Prefix")) }
    }
}
