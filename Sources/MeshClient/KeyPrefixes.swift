internal import NIOHTTP1
internal import Synchronization

/// What nodes have suggested as the start of a client's own idempotency keys, by agent.
package final class KeyPrefixes: Sendable {
    private let latest = Mutex<[String: String]>([:])

    package init() {}

    /// Nil until a node has answered about the agent, and empty if it suggested nothing.
    package subscript(agent: String) -> String? { self.latest.withLock { $0[agent] } }

    /// Takes the response with an agent's contract, or to the start of its run.
    package func note(_ answer: NodeAPI.Answer, about agent: String) {
        self.latest.withLock { $0[agent] = answer.headers.first(name: "Meshnode-Key-Prefix") ?? "" }
    }
}
