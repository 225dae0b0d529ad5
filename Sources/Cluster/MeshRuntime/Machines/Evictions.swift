public import MeshCore
internal import Synchronization

/// The nodes that were evicted. The set only grows, so members merge it without a quorum.
///
/// Every node stores it, because it must refuse an evicted node from the first moment of its next start. The meta
/// group's leader also writes it to the log, which makes the planner replace the nodes' replicas.
public final class Evictions: Sendable {
    private static let prefix = Array("evicted/".utf8)

    private let storage: any Storage
    private let nodes = Mutex<Set<NodeID>>([])

    init(storage: any Storage) { self.storage = storage }

    public func contains(_ node: NodeID) -> Bool { self.nodes.withLock { $0.contains(node) } }

    var all: [NodeID] { self.nodes.withLock { $0.sorted() } }

    func recover() async throws {
        try await self.storage.read(StorageRange(prefix: Self.prefix)) { entry in
            let node = try NodeID(bytes: Array(entry.key.dropFirst(Self.prefix.count)))
            self.nodes.withLock { _ = $0.insert(node) }
        }
    }

    /// Returns once the nodes are on disk.
    func add(_ nodes: [NodeID]) async {
        let fresh = nodes.filter { !self.contains($0) }
        guard !fresh.isEmpty else { return }
        var batch = StorageBatch()
        for node in fresh { batch.put(Self.prefix + node.bytes, [1]) }
        await self.storage.commit(batch)
        self.nodes.withLock { $0.formUnion(fresh) }
    }
}
