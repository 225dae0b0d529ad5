internal import MeshCore
internal import MeshMailboxes
internal import MeshPlacement

/// Decides, on the leader of the meta group, which members go without replicas.
struct RoleAssignment: Sendable {
    /// Where replicas really are, which lags behind where the log wants them.
    struct Holdings {
        /// The nodes with a vote in the meta group, or with a replica in a partition's latest report.
        var nodes: Set<NodeID>
        /// When the oldest of those reports arrived; nil if a partition has none.
        var reportedAt: Instant?
    }

    /// A leader that cannot commit the removal of a replica has stepped down after this time.
    private static let removalTime = Duration.seconds(2)

    private let planted: Planted<PartitionFlaw>
    /// Since when members that are handing over have no replica, and none is wanted on them.
    private var emptySince: [NodeID: Instant] = [:]

    init(planted: Planted<PartitionFlaw>) { self.planted = planted }

    /// The role with which a member is admitted.
    static func first(of member: MeshMember, _ holdings: @autoclosure () -> Holdings) -> ReplicaRole {
        // A restored node, or one that has outlived the meta group, has replicas before it is admitted.
        member.declinesReplicas && !holdings().nodes.contains(member.id) ? .withoutReplicas : .holder
    }

    /// Changes at most one role, since each change alters how many members remain for the next.
    mutating func change(
        _ state: MetaState, _ members: [MeshMember], _ holdings: @autoclosure () -> Holdings, at now: Instant
    ) -> [MetaCommand] {
        self.emptySince = self.emptySince.filter { state.member($0.key)?.role == .handingOver }
        let concerned = state.roles(among: members)
        guard !concerned.isEmpty else { return [] }
        let holdings = holdings()
        for var admitted in state.members where concerned[admitted.id] != nil {
            let role = self.next(for: admitted, state, members, holdings, at: now)
            if exchange(&admitted.role, with: role) != role { return [.admit(admitted)] }
        }
        return []
    }

    private mutating func next(
        for admitted: AdmittedMember, _ state: MetaState, _ members: [MeshMember], _ holdings: Holdings, at now: Instant
    ) -> ReplicaRole {
        let id = admitted.id
        let present = members.first { $0.id == id && $0.isAlive && $0.supports >= state.entryVersion }
        if present?.declinesReplicas == false { return .holder }
        switch admitted.role {
        case .holder:
            let others = members.count { $0.id != id && $0.isAlive && state.member($0.id)?.takesReplicas == true }
            return present != nil && others >= state.settings.replicas ? .handingOver : .holder
        case .handingOver:
            let isWanted = state.placement.contains { $0.replicas.contains(id) }
            self.emptySince[id] = isWanted || holdings.nodes.contains(id) ? nil : self.emptySince[id] ?? now
            if self.planted(.handoverCutShort), !isWanted { return .withoutReplicas }
            // A leader that has not reported since then may still follow an order that names this member.
            guard let since = self.emptySince[id], let reportedAt = holdings.reportedAt else { return .handingOver }
            return since + Self.removalTime < reportedAt ? .withoutReplicas : .handingOver
        case .withoutReplicas: return holdings.nodes.contains(id) ? .handingOver : .withoutReplicas
        }
    }
}

extension MetaState {
    /// The roles of the members that decline replicas, or did when they were last seen. All others are holders.
    func roles(among members: [MeshMember]) -> [NodeID: ReplicaRole] {
        let declining = Set(members.filter(\.declinesReplicas).map(\.id))
        let concerned = self.members.filter { !$0.isEvicted && ($0.role != .holder || declining.contains($0.id)) }
        return Dictionary(uniqueKeysWithValues: concerned.map { ($0.id, $0.role) })
    }
}
