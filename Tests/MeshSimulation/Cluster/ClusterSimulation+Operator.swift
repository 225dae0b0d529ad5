internal import MeshCore
internal import MeshPlacement
internal import MeshRaft
internal import MeshRuntime

/// An operator, who says to the meta group what is gone for good, drains nodes, moves replicas, and hands leadership over.
extension ClusterSimulation {
    /// Short, so that the planner replaces nodes that come back.
    private static var replaceAfter: Duration { .seconds(2) }

    /// Who leads the meta group, with its state; of several who think so, the one that knows most.
    var metaLeader: (process: ClusterProcess, state: MetaState)? {
        let leaders = self.hosts.compactMap(\.process).compactMap { process in
            process.meta.authority.map { (process: process, state: $0.state) }
        }
        return leaders.filter(\.state.isFounded).max { $0.state.version < $1.state.version }
    }

    /// Not wiped, rolled back or gone for good.
    func exists(_ node: NodeID) -> Bool { self.places[node].map { !self.checks.isRolledBack($0) } ?? false }

    mutating func administer() {
        self.queue.schedule(.administer, at: self.now + .seconds(1))
        guard let (leader, meta) = self.metaLeader else { return }
        for member in meta.members where !member.isEvicted {
            if !self.exists(member.id) {
                // In half of the runs the node that joins under the same name has to take over by itself.
                guard self.scenario.seed & 4 == 0 || self.now >= self.scenario.healAt else { continue }
                self.counters.evictions += 1
                self.request(.evict(member.id, reason: "its disk is gone"), of: leader)
            } else if member.isDraining, self.now >= self.scenario.healAt || self.random.below(8) == 0 {
                self.request(.cancelDrain(member.id), of: leader)
            }
        }
        if self.plan.kinds.contains(.reconfigure), meta.settings.replaceAfter != Self.replaceAfter,
            self.plan.diskLoss == nil
        {
            self.request(.setReplaceAfter(Self.replaceAfter), of: leader)
        }
    }

    /// One replica of a partition moves, whatever the planner thinks of that; now and then all of a node.
    mutating func reconfigure() {
        guard self.mayMoveReplicas, let (leader, meta) = self.metaLeader,
            let node = meta.members.filter({ !$0.isEvicted }).randomElement(using: &self.random)?.id
        else { return }
        guard self.random.below(6) != 0 else { return self.request(.drain(node, reason: "as simulated"), of: leader) }
        guard meta.member(node)?.role == .holder else { return }
        let others = meta.placement.indices.filter { !meta.placement[$0].replicas.contains(node) }
        guard let index = others.randomElement(using: &self.random) else { return }
        var replicas = meta.placement[index].replicas
        replicas[self.random.below(replicas.count)] = node
        let change = PlacementChange(partition: Partition(index: UInt16(index)), replicas: replicas, reason: .balance)
        self.request(.place([change], expects: meta.version), of: leader)
    }

    /// A group that has just given up a replica for another does not survive the loss of a disk: not shortly before that, and not
    /// until it is fixed.
    var mayMoveReplicas: Bool {
        guard let loss = self.plan.diskLoss, loss <= self.now + .seconds(60) else { return true }
        return loss < self.now && self.hosts.allSatisfy { $0.process != nil }
            && self.groups.allSatisfy { group in
                self.newestReplicas(of: group).voters.allSatisfy { self.exists($0.node) }
                    && self.hosts.allSatisfy { $0.disk.image(of: group)?.state.shortfall == nil }
            }
    }

    private mutating func request(_ command: MetaCommand, of leader: ClusterProcess) {
        self.narrate(leader.place, FirstGroups.meta, "is asked to \(command)")
        self.submit(meta: leader.controller.request([command], at: self.wall).input, on: leader.place)
    }

    mutating func transfer() {
        for group in self.groups {
            let leader = self.hosts.firstIndex { $0.process?.raft(of: group) { $0.role } == .leader }
            if let leader { self.command(.transfer(to: nil), group, on: leader) }
        }
    }
}
