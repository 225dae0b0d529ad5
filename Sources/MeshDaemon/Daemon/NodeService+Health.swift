internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import MeshRuntime
internal import MeshTransport

// Whether the mesh can take work, for `status`, `doctor` and the metrics.
extension NodeService {
    /// - Parameter told: the servers that another member's replica of the meta group expects.
    func roster(of members: [Member], told: [ExpectedServer]? = nil) -> Roster {
        let expected = self.runtime.expectedServers ?? told ?? self.rememberedServers(besides: members)
        return Roster(
            gossip: members, expected: expected.filter { !self.runtime.evictions.contains($0.id) },
            start: self.facts.started, mayHoldReplicas: self.mayHoldReplicas)
    }

    /// The status of a partition has only ids, and gossip forgets a server that is away when all nodes restart.
    func learnNamesOfServers() async {
        guard self.runtime.expectedServers == nil else { return }
        let members = await self.members()
        let told = await self.troubles.warnings(among: members).servers ?? []
        var names: [NodeID: String] = [:]
        for member in self.state.unmet(besides: members.map(\.description.id)) { names[member.id] = member.name }
        for server in told { names[server.id] = server.name }
        self.runtime.learn(names: names)
    }

    /// The last resort, since one of them may have left for good while this node was down.
    private func rememberedServers(besides members: [Member]) -> [ExpectedServer] {
        guard self.isAlone || self.runtime.isWithoutQuorum || self.lacksServers(among: members) else { return [] }
        return self.state.unmet(besides: members.map(\.description.id)).filter { !$0.declinesReplicas }.map {
            ExpectedServer(id: $0.id, name: $0.name, endpoint: $0.endpoint, holdsReplicas: true)
        }
    }

    private var isAlone: Bool { self.network.placeable.count <= 1 }

    /// It comes before all other warnings, whose advice assumes that the missing members are down.
    func isolationWarnings(_ roster: Roster) -> [Warning] {
        guard self.isAlone, self.shutOut == nil, self.phase() == .joining || !roster.missing.isEmpty else { return [] }
        let servers = roster.missing.map(\.description).map {
            Isolation.Server(name: $0.name, endpoint: $0.endpoint, failure: self.network.dialFailure(of: $0.id))
        }
        return Isolation(servers: servers, seedFailures: self.network.seedFailures).warning.map { [$0] } ?? []
    }

    /// Unlike `mayHoldReplicas`, false for a member with `--no-replicas` whose role is not known yet.
    func isServer(_ node: NodeID) -> Bool { self.runtime.role(of: node) ?? .withoutReplicas != .withoutReplicas }

    /// False for a server, also while it leaves.
    private func lacksServers(among members: [Member]) -> Bool {
        guard !self.isServer(self.facts.id) else { return false }
        return !members.contains { ($0.state == .alive || $0.state == .suspect) && self.isServer($0.description.id) }
    }

    func isDegraded(_ roster: Roster, _ survey: TroubleSurvey.Outcome) -> Bool {
        let servers = roster.members.filter(self.mayHoldReplicas)
        let isAnyFull = servers.contains { member in
            // This node's own field is advertised only a moment later.
            guard member.description.id != self.facts.id else { return !self.troubles.room.short.isEmpty }
            return member.state == .alive && member.capabilities.contains { $0.key == AdvertisedField.full }
        }
        return !roster.missing.isEmpty || self.runtime.awaitsMembers || self.runtime.isWithoutQuorum
            || self.runtime.hasStoppedReplicas || self.shutOut != nil
            || self.linkReport(of: servers).hasBrokenLinkBetweenServers
            || !self.isBootstrapped(survey) || self.lacksServers(among: roster.members)
            || survey.hasUnavailablePartitions || isAnyFull || !DiskWatch.warnings(among: servers).isEmpty
    }

    /// A node that has just joined hears of the partitions a moment later.
    private func isBootstrapped(_ survey: TroubleSurvey.Outcome) -> Bool {
        self.runtime.isBootstrapped || survey.servers != nil
    }

    /// Of disks that hang, and of a jump of the mesh's time.
    func machineWarnings(of members: [Member]) -> [Warning] {
        // A node that has left its work to the others says so among its refusals.
        guard self.disk.refusal == nil else { return [] }
        return DiskWatch.warnings(among: members.filter { $0.state != .dead || self.mayHoldReplicas($0) })
            + self.jumps.warnings(among: members.filter(self.mayHoldReplicas), local: self.facts.id)
    }

    /// A node that is silent holds all others for dead.
    func absenceWarnings(_ roster: Roster) -> [Warning] { self.disk.refusal == nil ? roster.warnings : [] }

    func partitionWarnings(_ roster: Roster, _ survey: TroubleSurvey.Outcome) -> [Warning] {
        // The partitions of a node that is cut off say nothing about the mesh, and their advice would do harm.
        guard self.shutOut == nil else { return [] }
        guard !self.lacksServers(among: roster.members) else {
            return [
                Warning(
                    "this node runs with --no-replicas and reaches no member that holds replicas, so it takes no work",
                    fix: "start the servers, or check the network to them", isGrave: true)
            ]
        }
        guard !self.isBootstrapped(survey) else { return self.runtime.warnings }
        return self.runtime.warnings.map { Warning($0.text, fix: $0.fix, isGrave: true) }
    }
}
