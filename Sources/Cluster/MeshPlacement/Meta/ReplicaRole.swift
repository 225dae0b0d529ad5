public import MeshMembership

/// Whether a member is part of the database. The meta group's log decides it; gossip only carries the member's request.
public enum ReplicaRole: UInt8, Sendable {
    case holder
    /// It gives its replicas away as in a drain, and votes until they are gone.
    case handingOver
    /// It has no vote and no replica, so nothing waits for it.
    case withoutReplicas

    /// The tag of a member that runs with `--no-replicas`. Unlike a dynamic field, it arrives with the first news of the member.
    public static let requestTag = Label("mesh.no_replicas", "1")
}
