public import MeshCore

/// A live member to which this node has no working stream.
public struct BrokenLink: Hashable, Sendable {
    public var peer: NodeID
    /// The member that carries the frames instead. Nil if none can.
    public var relay: NodeID?

    public init(peer: NodeID, relay: NodeID?) { (self.peer, self.relay) = (peer, relay) }
}

extension MeshNetwork {
    /// Ordered by the peer's id, and at most a second old.
    public var brokenLinks: [BrokenLink] { self.directory.brokenLinks }
}
