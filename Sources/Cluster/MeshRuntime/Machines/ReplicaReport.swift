internal import MeshCore
internal import MeshPlacement
internal import MeshRaft

/// One replica, as the node that holds it reports it.
struct ReplicaReport: Sendable {
    enum Condition: UInt8, Sendable {
        case running
        /// It has lost writes that it had acknowledged.
        case short
        case damaged
        /// Stopped, because it holds commits that its leader lacks.
        case diverged
        case removed
    }

    var group: GroupID
    var condition: Condition
    var id: ReplicaID
    var incarnation = GroupIncarnation(counter: 0, id: 0)
    var term: Term = 0
    var last = LogPosition.zero
    /// The latest configuration in its log.
    var replicas = ReplicaSet.empty
    /// It leads, and has applied an entry of its own term.
    var isLeader = false
    var hasLease = false

    var hasData: Bool { self.condition == .running || self.condition == .short }
}

/// What one node knows of the groups and the members.
struct NodeReport: Sendable {
    struct Member: Sendable {
        var id: NodeID
        var name: String
        var isLeaving: Bool
        var isWithoutReplicas = false
    }

    var replicas: [ReplicaReport]
    /// From its replica of the meta group, if it has one.
    var members: [Member]
    var evicted: [NodeID]
}

/// The reports of all members that are up.
struct Survey: Sendable {
    let nodes: [NodeID: NodeReport]
    private let groups: [GroupID: [ReplicaReport]]
    private let gossip: [MeshMember]

    init(_ nodes: [NodeID: NodeReport], gossip: [MeshMember] = []) {
        self.gossip = gossip
        self.nodes = nodes
        self.groups = Dictionary(grouping: nodes.values.flatMap(\.replicas).sorted { $0.id < $1.id }, by: \.group)
    }

    subscript(group: GroupID) -> [ReplicaReport] { self.groups[group] ?? [] }

    var evicted: Set<NodeID> { Set(self.nodes.values.flatMap(\.evicted)) }
    var members: [NodeReport.Member] { self.nodes.values.flatMap(\.members) }
    var highestCounter: UInt32 { self.groups.values.joined().map(\.incarnation.counter).max() ?? 0 }

    /// The nodes that some configuration names.
    var holders: Set<NodeID> { Set(self.groups.values.joined().flatMap(\.replicas.all).map(\.node)) }

    /// The members that have no replicas by every account: of the meta group's replicas, of gossip and of the configurations.
    var withoutReplicas: Set<NodeID> {
        let said =
            self.members.filter(\.isWithoutReplicas).map(\.id)
            + self.gossip.filter { $0.role == .withoutReplicas }.map(\.id)
        let denied =
            self.members.filter { !$0.isWithoutReplicas }.map(\.id)
            + self.gossip.filter { !$0.declinesReplicas }.map(\.id)
        return Set(said).subtracting(denied).subtracting(self.holders)
    }

    /// The running members without replicas, which are not asked for a report.
    var bystanders: [NodeID] { self.gossip.filter { !$0.isDead && $0.role == .withoutReplicas }.map(\.id) }

    /// The replicas with data that belong to the group's latest incarnation.
    func survivors(of group: GroupID) -> [ReplicaReport] {
        let usable = self[group].filter(\.hasData)
        let counter = usable.map(\.incarnation.counter).max()
        return usable.filter { $0.incarnation.counter == counter }
    }

    /// The survivor with the most recent log, by Raft's rule for votes.
    func best(of group: GroupID) -> ReplicaReport? {
        self.survivors(of: group).max {
            ($0.last, $0.condition == .running ? 1 : 0) < ($1.last, $1.condition == .running ? 1 : 0)
        }
    }

    /// Nil also if a survivor knows of a later term.
    func leader(of group: GroupID) -> ReplicaReport? {
        let survivors = self.survivors(of: group)
        return survivors.first { leader in leader.isLeader && survivors.allSatisfy { $0.term <= leader.term } }
    }

    /// Whether the survivors can elect a leader by themselves.
    func hasQuorum(_ group: GroupID) -> Bool {
        if self.leader(of: group)?.hasLease == true { return true }
        guard let replicas = self.best(of: group)?.replicas else { return false }
        let voters = self.survivors(of: group).filter { replicas.isVoter($0.id) }
        let sound = voters.count { $0.condition == .running }
        // A short replica votes once all other voters have been heard.
        return sound >= replicas.quorum
            || (sound > 0 && voters.count == replicas.voters.count && sound == voters.count - 1)
    }

    /// Whether the group has a leader and at least `count` voters, all of them up and following it closely.
    func isReplicated(_ group: GroupID, count: Int) -> Bool {
        guard let leader = self.leader(of: group), leader.replicas.voters.count >= count else { return false }
        let gap = RaftSettings().promotionGapMax
        let following = self.survivors(of: group).filter {
            $0.condition == .running && $0.term == leader.term && $0.last.index + gap >= leader.last.index
        }
        return leader.replicas.voters.allSatisfy { voter in following.contains { $0.id == voter } }
    }
}
