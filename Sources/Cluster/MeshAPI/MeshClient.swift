public import MeshCapabilities
public import MeshCore
public import MeshPlacement
public import MeshRaft

/// What a layer above the mesh can ask of the node that it runs on.
public protocol MeshClient: Sendable {
    var localNode: NodeID { get }
    /// The members that are alive or suspect, this node included, ordered by id.
    var members: [NodeID] { get }
    /// A member's name, or the start of its id.
    func name(of node: NodeID) -> String
    /// The node is being drained, is stopping or has not caught up yet. It takes no new work, and long turns should end
    /// at their next safe point.
    var isDraining: Bool { get }
    /// Whether the member runs without replicas, and so gets no work that any other member could do.
    func takesOnlyAskedWork(_ node: NodeID) -> Bool
    /// Waits a few seconds for `knowsMesh`, and then throws `unavailable`, naming the cause.
    func awaitMesh() async throws(MeshError)

    /// Sends a message and waits for the reply until the message's timeout.
    func call(_ message: OutgoingMessage) async throws -> MessageReply
    /// Asks a service on one member, which may be this node. Throws `unavailable` at once if the connection breaks.
    func request(_ body: [UInt8], of service: String, on node: NodeID, timeout: Duration) async throws -> [UInt8]

    /// The current definition under a key such as `agent/support`. Answers from memory.
    func definition(named name: String) -> ActorDefinition?
    /// The current definitions whose handler is `.named` with this kind, sorted by name.
    func definitions(ofKind kind: String) -> [ActorDefinition]
    /// Whether this node may have been away while a definition was applied on all running members.
    var mayLackDefinitions: Bool { get }

    /// The highest `MeshVersion` that every member understands. It never decreases.
    var meshVersion: UInt16 { get }
    /// False for a mesh in memory, whose turns may have any size.
    var isDurable: Bool { get }
    /// Nil for a mesh without actors of users.
    var administration: (any ActorAdministration)? { get }
    /// Whether this node believes that it leads the actor's partition.
    func leads(actor path: ActorPath) -> Bool
}

extension MeshClient {
    /// Whether this node has learned its mesh's version. It has not before it joins, or before the mesh is bootstrapped.
    public var knowsMesh: Bool { self.meshVersion >= MeshVersion.previous }
    public var isDurable: Bool { true }
    public var mayLackDefinitions: Bool { false }
    public func takesOnlyAskedWork(_ node: NodeID) -> Bool { false }
    public var administration: (any ActorAdministration)? { nil }
}

/// A mesh that also shows how it is partitioned, for a layer that keeps its data beside the actors that change it.
public protocol PartitionedMesh: MeshClient {
    var placement: Placement { get }
    /// The partitions that this node leads. The number changes with each election.
    var leaderships: [Partition: UInt64] { get }

    /// Reads up to `limit` keys with a prefix, in order from `start`. Throws `unavailable` unless this node leads.
    func entries(prefix: String, from start: String, limit: Int, in partition: Partition) async throws -> [StorageEntry]
    /// Reads what the partition has committed, under `PartitionKeys`, without loading any actor's state. Throws
    /// `unavailable` unless this node leads.
    func stored(_ reads: [StateRead], in partition: Partition) async throws -> [[StorageEntry]]
    /// The members that may host the work named by `path`, best first.
    func hosts(for path: ActorPath, _ placement: ActorPlacement) -> [NodeID]
}

extension PartitionedMesh {
    /// A mesh in memory stores nothing.
    public func stored(_ reads: [StateRead], in partition: Partition) async throws -> [[StorageEntry]] {
        reads.map { _ in [] }
    }
}
