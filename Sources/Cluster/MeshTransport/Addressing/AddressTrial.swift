public import MeshCore

/// Which members can dial this node at one of its addresses.
public struct AddressTrial: Sendable {
    public var address: Endpoint
    public var reachedBy: Set<NodeID>

    public init(_ address: Endpoint, reachedBy: Set<NodeID>) {
        self.address = address
        self.reachedBy = reachedBy
    }

    /// The candidate that the most members reach, among those that gain a member and lose none.
    ///
    /// Since no member may lose, a node does not alternate between two addresses that each suit some of the members.
    public func improvement(among candidates: [AddressTrial]) -> AddressTrial? {
        candidates.filter { $0.address.isUseful && $0.reachedBy.isStrictSuperset(of: self.reachedBy) }
            .max { ($0.reachedBy.count, $1.address) < ($1.reachedBy.count, $0.address) }
    }

    /// The members whose dials count. Workstations come and go, so they count only if there is no server among them.
    public static func witnesses<Peer>(among others: [Peer], isWorkstation: (Peer) -> Bool) -> [Peer] {
        let servers = others.filter { !isWorkstation($0) }
        return servers.isEmpty ? others : servers
    }

    /// The addresses worth advertising among the local addresses of some routes, the most frequent first.
    public static func candidates(among routes: [Endpoint]) -> [Endpoint] {
        Dictionary(grouping: routes.filter(\.isUseful), by: \.self)
            .sorted { ($1.value.count, $0.key) < ($0.value.count, $1.key) }.map(\.key)
    }
}
