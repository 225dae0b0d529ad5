internal import MeshAPI
internal import MeshCore
internal import MeshRaft

/// An order to the node that continues a group after a forced recovery, or holds an outdated replica of it.
struct RecoveryOrder: Hashable, Sendable {
    enum Action: UInt8, Sendable {
        /// Continue from the replica there, as the only voter.
        case takeOver
        /// Start the group empty.
        case create
        /// Delete a replica that is damaged or belongs to an earlier incarnation.
        case discard
    }

    var group: GroupID
    var action: Action
    var incarnation: GroupIncarnation
}

/// Which groups have lost their quorum, and how each continues from what the survivors hold.
struct RecoveryPlan: Sendable {
    enum Outcome: String, Sendable {
        case intact
        case possiblyStale = "possibly_stale"
        case lost
    }

    /// The groups without a quorum.
    let outcomes: [GroupID: Outcome]
    private let groups: [GroupID]
    private let counter: UInt32

    init(_ survey: Survey, groups: [GroupID]) {
        let absent = survey.holders.union(survey.members.filter { !$0.isLeaving }.map(\.id))
            .subtracting(survey.nodes.keys).subtracting(survey.evicted).subtracting(survey.withoutReplicas)
        var outcomes: [GroupID: Outcome] = [:]
        for group in groups where !survey.hasQuorum(group) {
            guard let best = survey.best(of: group) else {
                outcomes[group] = .lost
                continue
            }
            // Two voters commit only together, unless the other one added a third that is also gone.
            let isIntact =
                best.condition == .running && best.replicas.voters.count == 2 && best.replicas.isVoter(best.id)
                && absent.allSatisfy { node in best.replicas.voters.contains { $0.node == node } }
                && survey[group].allSatisfy { $0.condition != .diverged }
            outcomes[group] = isIntact ? .intact : .possiblyStale
        }
        self.outcomes = outcomes
        self.groups = groups
        self.counter = survey.highestCounter
    }

    var losesData: Bool { self.outcomes.values.contains { $0 != .intact } }

    var view: RecoveryView {
        func partitions(_ outcome: Outcome) -> [Int] {
            self.outcomes.filter { $0.value == outcome }.keys.compactMap(FirstGroups.partition).map { Int($0.index) }
                .sorted()
        }
        var view = RecoveryView()
        view.intact = partitions(.intact)
        view.possibly_stale = partitions(.possiblyStale)
        view.lost = partitions(.lost)
        view.meta_group = self.outcomes[FirstGroups.meta]?.rawValue
        return view
    }

    /// Whether every recovered group has a leader again.
    func isDone(_ survey: Survey) -> Bool {
        self.outcomes.keys.allSatisfy { survey.leader(of: $0) != nil && survey.hasQuorum($0) }
    }

    /// The next orders, by node. A group gets no second order once a survivor shows its new incarnation.
    func orders(_ survey: Survey, incarnationID: UInt64) -> [NodeID: [RecoveryOrder]] {
        var orders: [NodeID: [RecoveryOrder]] = [:]
        for group in self.groups {
            func order(_ action: RecoveryOrder.Action, _ incarnation: GroupIncarnation, to node: NodeID) {
                orders[node, default: []].append(RecoveryOrder(group: group, action: action, incarnation: incarnation))
            }
            if let outcome = self.outcomes[group], !survey.hasQuorum(group) {
                let best = survey.best(of: group)
                // A lost group's own counter is unknown, so a loss goes beyond that of every group.
                let previous = outcome == .intact ? best?.incarnation.counter ?? self.counter : self.counter
                let incarnation = GroupIncarnation(
                    counter: GroupIncarnation.counter(after: previous, withLoss: outcome != .intact), id: incarnationID)
                if let best {
                    order(.takeOver, incarnation, to: best.id.node)
                } else if let (node, isDamaged) = Self.host(forEmpty: group, survey) {
                    order(isDamaged ? .discard : .create, incarnation, to: node)
                }
            } else if let leader = survey.leader(of: group) {
                // A leader has made its incarnation durable, so older replicas are no longer needed.
                for old in survey[group] where old.hasData && old.incarnation.counter < leader.incarnation.counter {
                    order(.discard, leader.incarnation, to: old.id.node)
                }
            }
        }
        return orders
    }

    /// Prefers a node that has no files of the group, so that damaged ones stay as long as possible.
    private static func host(forEmpty group: GroupID, _ survey: Survey) -> (node: NodeID, isDamaged: Bool)? {
        let stopped = survey[group].filter { $0.condition != .removed }
        let able = Set(survey.nodes.keys).subtracting(survey.bystanders)
        if let node = able.filter({ node in !stopped.contains { $0.id.node == node } }).min() {
            return (node, false)
        }
        return stopped.first { $0.condition == .damaged }.map { ($0.id.node, true) }
    }
}
