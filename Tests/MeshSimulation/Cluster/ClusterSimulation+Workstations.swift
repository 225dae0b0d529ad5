internal import MeshCore
internal import MeshPlacement
internal import MeshRaft
internal import MeshRuntime

/// The hosts that run with `--no-replicas` at times, and what the checks remember of them.
struct Workstations {
    /// Hosts whose next process gets the flag.
    var flagged: Set<Int> = []
    /// Nodes that have ever run without the flag.
    var volunteers: Set<NodeID> = []
    /// The latest that any node was seen to have committed. The nodes that know it may be down.
    var meta = MetaState()
    var configurations: [GroupID: (index: LogIndex, replicas: ReplicaSet)] = [:]
}

/// Members without replicas, which join late, vanish, and come back in either role.
extension ClusterSimulation {
    mutating func planWorkstation(_ host: Int) {
        self.workstations.flagged.insert(host)
        self.scheduleSwitch(of: host, within: .seconds(5))
    }

    private mutating func scheduleSwitch(of host: Int, within longest: Duration) {
        let time = self.now + self.random.duration(in: .milliseconds(1)...longest)
        self.queue.schedule(.switchWorkstation(host), at: min(time, self.scenario.healAt))
    }

    mutating func switchWorkstation(_ host: Int) {
        guard self.now < self.scenario.healAt else { return self.endWorkday(host) }
        if self.hosts[host].process == nil {
            self.startProcess(on: host)
            return self.scheduleSwitch(of: host, within: .seconds(25))
        }
        if self.random.below(2) == 0, self.mayMoveReplicas { self.workstations.flagged.formSymmetricDifference([host]) }
        let isFlagged = self.workstations.flagged.contains(host)
        self.narrate(host, FirstGroups.meta, "is switched off; flagged: \(isFlagged)")
        self.stop(host, losesUnsynced: self.random.below(2) == 0)
        self.scheduleSwitch(of: host, within: .seconds(6))
    }

    /// One that has never taken replicas stays away, and the mesh must pass every check without it.
    private mutating func endWorkday(_ host: Int) {
        let id = self.hosts[host].disk.id
        guard self.workstations.meta.member(id) != nil, !self.workstations.volunteers.contains(id) else {
            return self.startProcess(on: host)
        }
        self.stop(host, losesUnsynced: true)
        self.hosts[host].isGone = true
    }

    // MARK: Checks

    mutating func checkWorkstations() {
        guard self.scenario.workstations > 0 else { return }
        for process in self.hosts.compactMap(\.process) { self.noteCommitted(at: process) }
        for group in self.groups {
            let replicas = self.workstations.configurations[group]?.replicas ?? .empty
            for replica in replicas.all {
                let host = self.places[replica.node]
                if !self.workstations.volunteers.contains(replica.node) {
                    self.partitions.report(
                        "the flag keeps replicas away", at: self.now, host: host, "it is in \(group)")
                } else if replicas.isVoter(replica),
                    self.workstations.meta.member(replica.node)?.role == .withoutReplicas
                {
                    self.partitions.report(
                        "a member without replicas has no vote", at: self.now, host: host, "it votes in \(group)")
                }
            }
        }
    }

    private mutating func noteCommitted(at process: ClusterProcess) {
        if let meta = process.meta.state(of: FirstGroups.meta), meta.version > self.workstations.meta.version {
            let before = exchange(&self.workstations.meta, with: meta)
            self.counters.rolesHandedOver += meta.members.count {
                $0.role == .withoutReplicas && before.member($0.id)?.role == .handingOver
            }
        }
        for group in self.groups {
            guard let version = process.raft(of: group, { $0.history.version(at: $0.commit) }),
                version.index > self.workstations.configurations[group]?.index ?? 0
            else { continue }
            self.workstations.configurations[group] = (version.index, version.replicas)
        }
    }

    /// In peace every running member has the role that it asks for, unless too few others take replicas.
    var unsettledRole: (host: Int?, text: String)? {
        guard self.scenario.workstations > 0 else { return nil }
        let meta = self.workstations.meta
        for process in self.hosts.compactMap(\.process) {
            let others = meta.members.count { $0.takesReplicas && $0.id != process.id && self.exists($0.id) }
            let declines = process.member.declinesReplicas
            if declines, others < meta.settings.replicas { continue }
            let role = meta.member(process.id)?.role
            guard role == (declines ? .withoutReplicas : .holder) else {
                return (process.place, "its role is \(role.map { "\($0)" } ?? "unknown")")
            }
        }
        return nil
    }
}
