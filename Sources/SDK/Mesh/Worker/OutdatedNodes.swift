internal import MeshClient
internal import Synchronization

/// The nodes whose upgrade a worker waits for. It offers them nothing, or they would send it work to drop.
final class OutdatedNodes: Sendable {
    private let names = Mutex<Set<String>>([])

    func contains(_ node: NodeAddress) -> Bool { self.names.withLock { $0.contains(node.description) } }

    func insert(_ node: NodeAddress) { self.names.withLock { _ = $0.insert(node.description) } }

    /// Returns whether it was outdated.
    func remove(_ node: NodeAddress) -> Bool { self.names.withLock { $0.remove(node.description) != nil } }
}
