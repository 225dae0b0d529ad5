public import MeshCore
public import MeshRaft

/// What the planner knows: which replicas are wanted, which there are, and how the members fare.
public struct PlacementView: Sendable {
    public struct Member: Hashable, Sendable {
        public enum Health: Hashable, Sendable {
            case alive(since: Instant)
            case suspect
            case dead(since: Instant)
        }

        public static let weightDefault = 100
        public static let weights = 1...1000

        public var id: NodeID
        /// Where it fails together with others; all without a zone are in one.
        public var zone: String
        /// How much it can hold beside the others.
        public var weight: Int
        public var health: Health
        public var isDraining: Bool
        /// It is about to be gone for good: it does not count, and has nothing that others could do without.
        public var isLeaving: Bool
        /// Its disk takes no more messages: it keeps the replicas that it has, and leads nothing if another can.
        public var isFull: Bool
        /// A new node has taken its name, so nothing waits for it to come back.
        public var isSuperseded = false
        /// It runs for the first time and has never been missed, so nothing suggests that it comes and goes.
        public var isNew = false

        public init(
            id: NodeID, zone: String = "", weight: Int = Self.weightDefault, health: Health, isDraining: Bool = false,
            isLeaving: Bool = false, isFull: Bool = false
        ) {
            precondition(Self.weights.contains(weight), "\(id) has weight \(weight)")
            self.id = id
            self.zone = zone
            self.weight = weight
            self.health = health
            self.isDraining = isDraining || isLeaving
            self.isLeaving = isLeaving
            self.isFull = isFull
        }

        public var isAlive: Bool { if case .alive = self.health { true } else { false } }
        /// What it leads is better led by others.
        var shallNotLead: Bool { self.isDraining || self.isFull }
    }

    public struct Group: Hashable, Sendable {
        public var partition: Partition
        /// What the meta group wants, in ascending order; empty if it was never said.
        public var desired: [NodeID]
        /// What the group's own log says, as its leader told last; empty if none did.
        public var replicas: ReplicaSet
        public var leader: ReplicaID?
        /// Learners that the leader would promote.
        public var caughtUp: [ReplicaID]
        /// What a new replica must be sent.
        public var byteCount: Int
        /// Its leader recently declined a handover because of a long turn, so other partitions are asked first.
        public var isBusy = false

        public init(
            partition: Partition, desired: [NodeID] = [], replicas: ReplicaSet = .empty, leader: ReplicaID? = nil,
            caughtUp: [ReplicaID] = [], byteCount: Int = 0
        ) {
            self.partition = partition
            self.desired = desired.sorted()
            self.replicas = replicas
            self.leader = leader
            self.caughtUp = caughtUp
            self.byteCount = byteCount
        }

        /// Without a word of the meta group, whoever has a replica shall keep it.
        var wanted: [NodeID] { self.desired.isEmpty ? self.replicas.all.map(\.node).sorted() : self.desired }

        /// Its replicas are not yet those that are wanted.
        var isMoving: Bool {
            !self.replicas.learners.isEmpty || self.replicas.voters.map(\.node) != self.wanted
        }
    }

    /// The members admitted to the mesh. Whoever holds a replica and is not among them must lose it.
    public var members: [Member]
    /// One for each partition, in order.
    public var groups: [Group]
    /// Voters of each partition: 1, 3 or 5.
    public var replicasWanted: Int
    /// A member that was dead for so long is replaced.
    public var replaceAfter: Duration
    public var now: Instant

    public init(
        members: [Member], groups: [Group], replicasWanted: Int, replaceAfter: Duration = .seconds(300), now: Instant
    ) {
        self.members = members.sorted { $0.id < $1.id }
        self.groups = groups
        self.replicasWanted = replicasWanted
        self.replaceAfter = replaceAfter
        self.now = now
    }

    /// How many voters a partition gets.
    var size: Int { Self.size(of: max(1, min(self.replicasWanted, self.members.count { !$0.isLeaving }))) }

    /// Returns the number of voters to use when up to `most` members could vote.
    /// An even number above two is rounded down: four voters tolerate no more failures than three, and cost more.
    static func size(of most: Int) -> Int { most > 2 && most % 2 == 0 ? most - 1 : most }

    func isAlive(_ node: NodeID) -> Bool { self.member(node)?.isAlive ?? false }

    /// Dead for so long that nobody waits for it.
    func isLost(_ member: Member) -> Bool {
        guard case .dead(let since) = member.health else { return false }
        return member.isSuperseded || self.now >= since + self.replaceAfter
    }

    /// Without a break, and for so long at least.
    func isAlive(_ member: Member, for duration: Duration) -> Bool {
        guard case .alive(let since) = member.health else { return false }
        return self.now >= since + duration
    }

    func member(_ node: NodeID) -> Member? {
        var (low, high) = (0, self.members.count)
        while low < high {
            let middle = (low + high) / 2
            if self.members[middle].id < node { low = middle + 1 } else { high = middle }
        }
        return low < self.members.count && self.members[low].id == node ? self.members[low] : nil
    }

    func aliveVoters(_ group: Group) -> Int { group.replicas.voters.count { self.isAlive($0.node) } }

    /// Whether a change of its replicas would come through. Without a leader and a quorum none would, and asking brings
    /// nobody back.
    func canChange(_ group: Group) -> Bool {
        guard let leader = group.leader, group.replicas.isVoter(leader), self.isAlive(leader.node) else { return false }
        return self.aliveVoters(group) >= group.replicas.quorum
    }
}

/// What to do next. Computed anew from every view; what is already done is never asked for again.
public struct PlacementPlan: Hashable, Sendable {
    /// For the meta group to want.
    public var changes: [PlacementChange] = []
    /// Leadership transfers, at most one for each partition.
    public var steps: [PlannedStep] = []
    /// Partitions that cannot have their replicas with these members, with how many are missing.
    public var short: [Partition: Int] = [:]
    /// Those that are still to change when these changes are made: the rest of a drain or of a repair.
    public var waiting: Set<Partition> = []
}

public struct PlacementChange: Hashable, Sendable {
    /// The most urgent first.
    public enum Reason: UInt8, Comparable, Sendable, CaseIterable {
        /// Not a member any more.
        case evicted = 1
        case dead = 2
        case draining = 3
        /// Fewer replicas than there could be.
        case missing = 4
        /// More replicas than are wanted.
        case surplus = 5
        /// Replicas share a zone, and need not.
        case zones = 6
        case balance = 7

        public static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
    }

    public var partition: Partition
    /// In ascending order.
    public var replicas: [NodeID]
    public var reason: Reason

    public init(partition: Partition, replicas: [NodeID], reason: Reason) {
        self.partition = partition
        self.replicas = replicas.sorted()
        self.reason = reason
    }
}

public struct PlannedStep: Hashable, Sendable {
    public typealias Action = ReplicaPlan.Step

    public var partition: Partition
    public var action: Action

    public init(_ partition: Partition, _ action: Action) {
        self.partition = partition
        self.action = action
    }
}
