public import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import Synchronization

/// A member that may hold replicas, and that has neither left for good nor been evicted.
public struct ExpectedServer: Sendable {
    public var id: NodeID
    public var name: String
    public var endpoint: Endpoint
    /// False once its replicas have been replaced on other members.
    public var holdsReplicas: Bool

    public init(id: NodeID, name: String, endpoint: Endpoint, holdsReplicas: Bool) {
        self.id = id
        self.name = name
        self.endpoint = endpoint
        self.holdsReplicas = holdsReplicas
    }
}

// What the meta group knows of the members. Unlike gossip, it outlasts a restart of all nodes.
extension Runtime {
    /// Whether this node has replicas, or has heard since its start that the mesh has partitions.
    public var isBootstrapped: Bool { self.partitions.meta.isFounded }

    /// A member's name, also if gossip has forgotten the member, or else the beginning of its id.
    public func name(of node: NodeID) -> String {
        if let name = self.directory.name(of: node) { return name }
        if let member = self.partitions.meta.metaState?.members.first(where: { $0.id == node }) { return member.name }
        return self.learnedNames.withLock { $0[node] } ?? node.short
    }

    /// Gives a node without a replica of the meta group the names of the members that are away.
    public func learn(names: [NodeID: String]) { self.learnedNames.withLock { $0 = names } }

    /// Nil on a node without a replica of the meta group.
    public var expectedServers: [ExpectedServer]? {
        guard let meta = self.partitions.meta.metaState, meta.isFounded else { return nil }
        let holders = Set(meta.placement.flatMap(\.replicas))
        return meta.members.filter { !$0.isEvicted && !$0.isLeaving && $0.role != .withoutReplicas }.map {
            ExpectedServer(id: $0.id, name: $0.name, endpoint: $0.endpoint, holdsReplicas: holders.contains($0.id))
        }
    }
}
