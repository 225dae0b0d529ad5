public import MeshCore
public import MeshRaft

/// The clocks of one turn: the monotonic one, sampled after the input was taken from its queue, and the wall's.
public struct Moment: Hashable, Sendable {
    public var now: Instant
    /// Milliseconds since 1970.
    public var wall: UInt64

    public init(now: Instant, wall: UInt64) {
        self.now = now
        self.wall = wall
    }
}

/// What reaches a shard.
public enum ShardInput<Request: Sendable>: Sendable {
    /// Raft messages for this shard's groups, all from the given node.
    case messages([RaftMessage], from: NodeID)
    case answers([GroupAnswer])
    case request(GroupID, Request)
    case heartbeats([HeartbeatQuestion])
    /// The stream to that node ended, or gossip suspects it: a hint, never a verdict.
    case suspected(NodeID)
    /// Where a group's voters shall be; an empty list: wherever they are.
    case place(GroupID, [NodeID])
    case command(UInt64, GroupID, GroupCommand)
    /// Writes what a group has applied, and then calls this: for who reads the disk.
    case write(GroupID, then: @Sendable () -> Void)
    /// Hand over what is led here to whoever can take it.
    case drain
    /// The node stops: everybody who waits is told.
    case stop
    case wake
}

/// What an operator or the node itself asks of one group.
public enum GroupCommand: Sendable {
    /// Begin a group here, as its only voter.
    case create(GroupIncarnation)
    case change(ReplicaChange)
    case transfer(to: ReplicaID?)
    /// Done once the lease or a quorum has confirmed this leader, and it has applied all that was committed.
    case confirm
}

public enum GroupCommandResult: Hashable, Sendable {
    /// Durable, appended or handed over.
    case done
    case rejected(Raft.Rejection)
    /// No replica of the group is here, or its data are damaged.
    case notHere
    case exists
}

/// Everything that one turn of a shard's loop wants done.
public struct ShardTurn<Request: Sendable, Output: Sendable>: Sendable {
    public struct RoleChange: Hashable, Sendable {
        public var group: GroupID
        public var role: Raft.Role
        public var term: Term
        public var leader: ReplicaID?

        /// The node that leads, if one is known; `local` exactly if the replica there does.
        public func leader(seenFrom local: NodeID) -> NodeID? {
            self.role == .leader ? local : self.leader.flatMap { $0.node == local ? nil : $0.node }
        }
    }

    /// In order, for `GroupStorage.perform`.
    public var jobs: [GroupJob] = []
    /// To be called when the jobs have been handed over.
    public var followers: [@Sendable () -> Void] = []
    public var frames: [(node: NodeID, frame: PeerFrame)] = []
    public var outputs: [(group: GroupID, output: Output)] = []
    public var results: [(id: UInt64, result: GroupCommandResult)] = []
    /// For the heartbeats of the node.
    public var heartbeats: [HeartbeatAnswerOfShard] = []
    public var roles: [RoleChange] = []
    /// Requests for groups that are not here: the sender must look elsewhere.
    public var strays: [(group: GroupID, request: Request)] = []

    var gatherer = FrameGatherer()

    @inline(__always) public init() {}

    public var isEmpty: Bool {
        self.jobs.isEmpty && self.followers.isEmpty && self.frames.isEmpty && self.outputs.isEmpty
            && self.results.isEmpty && self.heartbeats.isEmpty && self.roles.isEmpty && self.strays.isEmpty
    }
}
