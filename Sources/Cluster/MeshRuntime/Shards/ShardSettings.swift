internal import MeshCore
public import MeshRaft

/// Limits and times of the groups of a shard.
public struct ShardSettings: Sendable {
    public var raft: RaftSettings
    /// The meta group and one group per partition: what a stranger may name.
    public var groups = Partition.countDefault + 1
    /// How long applied state waits for more before it is written. A crash costs applying as much again from the log.
    public var writeDelay = Duration.milliseconds(250)
    /// While entries keep coming it waits on, up to so many delays in all. Their changes to a key then share one write.
    public var writeDelaysMax = 4
    /// It waits no longer once there is so much.
    public var writeBytes = 1 << 20
    /// The per-group limits on applied state that has not reached the disk yet.
    public var unwrittenBytesMax = 4 << 20
    public var unwrittenBatchesMax = 64
    /// How often at least a leader looks whether its replicas are where they are wanted, while they are not.
    public var planInterval = Duration.milliseconds(250)
    /// A follower that was not heard for so long is passed over.
    public var reachableWithin = Duration.seconds(2)
    /// Is told each replica's latest commit, to keep it for the next start. It must return at once.
    var onCommit: (@Sendable (GroupID, CommitMark) -> Void)?

    public init() {
        self.raft = RaftSettings()
        self.raft.grid = .milliseconds(25)
        self.raft.reserveLag = self.raft.grid
        // An entry must fit a frame.
        self.raft.payloadBytesMax = min(self.raft.payloadBytesMax, ConsensusFrame.payloadBytesMax)
    }
}

/// What a shard has counted since its start.
public final class ShardCounters {
    public internal(set) var messagesReceived = 0
    public internal(set) var framesSent = 0
    public internal(set) var turns = 0
    public internal(set) var entriesApplied = 0
    public internal(set) var snapshotsInstalled = 0
    /// Messages that a replica would not hear, by reason.
    public internal(set) var refusals: [Raft.RefusalReason: Int] = [:]
    /// Proposals and reads that were not taken, by reason.
    public internal(set) var rejections: [String: Int] = [:]
    /// Messages for groups that are not here and that nobody may begin here.
    public internal(set) var unhosted = 0
    /// Messages of another node than they say.
    public internal(set) var forged = 0

    init() {}

    func refused(_ reason: Raft.RefusalReason) { self.refusals[reason, default: 0] += 1 }
    func rejected(_ reason: Raft.Rejection) { self.rejections[reason.label, default: 0] += 1 }
}

extension Raft.Rejection {
    /// For metrics: without what varies.
    var label: String {
        if case .notLeader = self { "notLeader" } else { "\(self)" }
    }
}
