public import MeshCore
public import MeshRaft

/// One group as its replica on this node sees it, for people.
public struct GroupStatus: Sendable {
    public enum Condition: Hashable, Sendable {
        case running
        /// Receives a snapshot that will take the place of its state; until then it goes on with what it has.
        case installing
        /// Lacks what it once acknowledged; its word does not count until it has caught up.
        case short
        case removed
        /// Its data cannot be read: it does not run, and is not begun anew.
        case damaged(String)
    }

    public var group: GroupID
    public var condition: Condition
    /// The rest is of running groups only.
    public var running: Running?

    public struct Running: Sendable {
        public var replica: ReplicaID
        public var incarnation: GroupIncarnation
        public var role: Raft.Role
        public var term: Term
        public var leader: ReplicaID?
        public var replicas: ReplicaSet
        public var commit: LogIndex
        public var applied: LogIndex
        public var last: LogPosition
        /// The total size of the retained log entries.
        public var logBytes: Int
        public var isAsleep: Bool
        /// How far the others are; of a leader only.
        public var followers: [FollowerStatus]
        public var wanted: [NodeID]
    }
}

extension Shard {
    /// In ascending order of groups.
    public var status: [GroupStatus] {
        Set(self.groups).union(self.absent.keys).sorted().map { group in
            if let replica = self.replicas[group] { return GroupStatus(of: replica) }
            switch self.absent[group] {
            case .damaged(let error):
                return GroupStatus(group: group, condition: .damaged("\(error)"), running: nil)
            case .leaving, .removed, nil: return GroupStatus(group: group, condition: .removed, running: nil)
            }
        }
    }

    /// What Raft holds of a group; nil if it does not run here.
    public func raft(of group: GroupID) -> Raft? {
        guard var raft = self.replicas[group]?.raft else { return nil }
        self.sleepers.tell(&raft)
        return raft
    }

    /// Nil also while it is read from the disk: a part of it is no state that the group ever had.
    public func state(of group: GroupID) -> Lead.State? {
        self.replicas[group].flatMap { $0.resident == nil ? $0.state : nil }
    }
}

extension GroupStatus {
    fileprivate init<Lead: GroupLead>(of replica: GroupReplica<Lead>) {
        let raft = replica.raft
        self.init(
            group: raft.group,
            condition: raft.isInstalling ? .installing : raft.shortfall != nil ? .short : .running,
            running: Running(
                replica: raft.id, incarnation: raft.incarnation, role: raft.role, term: raft.term, leader: raft.leader,
                replicas: raft.replicas, commit: raft.commit, applied: raft.applied, last: raft.log.last,
                logBytes: raft.log.bytes, isAsleep: raft.isAsleep, followers: raft.followers, wanted: replica.wanted))
    }
}
