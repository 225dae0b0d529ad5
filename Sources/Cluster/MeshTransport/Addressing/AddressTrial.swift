internal import MeshCore

/// Which members can dial this node at one of its addresses.
struct AddressTrial: Sendable {
    let address: Endpoint
    private let reachedBy: Set<NodeID>
    private let missedBy: Set<NodeID>

    init(_ address: Endpoint, outcomes: [NodeID: DialOutcome]) {
        self.address = address
        self.reachedBy = Set(outcomes.filter { $0.value == .reached }.keys)
        self.missedBy = Set(outcomes.filter(\.value.isFailure).keys)
    }

    /// The address that the most witnesses reach, among the candidates that gain a witness and lose none.
    ///
    /// Only dials show a gain. A witness that has not dialled a candidate, such as one that is restarting, counts as lost
    /// unless the route to it uses that address. So a node does not alternate between addresses that each suit some of them.
    func improvement(among candidates: [AddressTrial], for witnesses: [(id: NodeID, route: Endpoint?)]) -> Endpoint? {
        let atRisk = witnesses.filter { !self.missedBy.contains($0.id) }
        let gaining = candidates.filter { !$0.reachedBy.isDisjoint(with: self.missedBy) }
        let safe = gaining.filter { trial in atRisk.allSatisfy { trial.suits($0.id, route: $0.route) } }
        return safe.max { ($0.reachedBy.count, $1.address) < ($1.reachedBy.count, $0.address) }?.address
    }

    private func suits(_ witness: NodeID, route: Endpoint?) -> Bool {
        self.reachedBy.contains(witness) || (!self.missedBy.contains(witness) && route == self.address)
    }

    /// The members whose dials count. Workstations come and go, so they count only if there is no server among them.
    static func witnesses<Peer>(among others: [Peer], isWorkstation: (Peer) -> Bool) -> [Peer] {
        let servers = others.filter { !isWorkstation($0) }
        return servers.isEmpty ? others : servers
    }

    /// The addresses worth advertising among the local addresses of some routes, the most frequent first.
    static func candidates(among routes: [Endpoint]) -> [Endpoint] {
        Dictionary(grouping: routes.filter(\.isUseful), by: \.self)
            .sorted { ($1.value.count, $0.key) < ($0.value.count, $1.key) }.map(\.key)
    }
}
