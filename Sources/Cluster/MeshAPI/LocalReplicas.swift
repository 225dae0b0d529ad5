package import MeshCore

/// A node that can read its own replicas without asking their leaders.
package protocol LocalReplicas: MeshClient {
    /// A value of an actor's state. Nil if this node does not have it.
    ///
    /// A replica may be behind, so this is only for values that are written once.
    func localValue(_ key: String, of actor: ActorPath) async -> [UInt8]?
}
