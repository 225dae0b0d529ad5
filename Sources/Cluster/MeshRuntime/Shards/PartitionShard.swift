public import MeshCore
public import MeshMailboxes
public import MeshPlacement
public import MeshRaft

/// The shard of partitions, for callers in other modules.
///
/// `Shard` is generic, and the compiler makes a version of it for a lead only where it sees both: here. From outside every
/// step would go through tables of witnesses, which cost whole-node simulations a tenth. So nothing of this is to be inlined
/// elsewhere.
public final class PartitionShard {
    public typealias Input = Shard<PartitionLead>.Input
    public typealias Turn = Shard<PartitionLead>.Turn
    public typealias Makers = Shard<PartitionLead>.Makers

    private let shard: Shard<PartitionLead>

    @inline(never)
    public init(node: NodeID, life: UInt64, settings: ShardSettings, makers: Makers, seed: UInt64) {
        self.shard = Shard(node: node, life: life, settings: settings, makers: makers, seed: seed)
    }

    public var observer: (any ShardObserver)? {
        @inline(never) get { self.shard.observer }
        @inline(never) set { self.shard.observer = newValue }
    }

    public var nextWake: Instant {
        @inline(never) get { self.shard.nextWake }
    }

    /// A report for each group that this shard leads, in group order.
    public var reports: [GroupReport] {
        @inline(never) get { self.shard.reports }
    }

    @inline(never)
    public func recover(_ found: [RecoveredGroup], at moment: Moment) { self.shard.recover(found, at: moment) }

    @inline(never)
    public func step(_ input: Input, at moment: Moment) { self.shard.step(input, at: moment) }

    @inline(never)
    public func takeOutputs() -> [(group: GroupID, output: PartitionOutput)] { self.shard.takeOutputs() }

    @inline(never)
    public func finish(at moment: Moment) -> Turn { self.shard.finish(at: moment) }

    /// Looks at a group without taking a copy of it.
    @inline(never)
    public func raft<Result>(of group: GroupID, _ look: (borrowing Raft) -> Result) -> Result? {
        self.shard.replicas[group].map { replica in
            self.shard.sleepers.tell(&replica.raft)
            return look(replica.raft)
        }
    }

    /// What the leader of a group is about, or why its replica has ended, for people.
    @inline(never)
    public func describeLead(of group: GroupID) -> String? {
        self.shard.replicas[group].map { "\($0.lead)" } ?? self.shard.absent[group].map { "\($0)" }
    }

    @inline(never)
    public func isLeadAtRest(of group: GroupID) -> Bool { self.shard.replicas[group]?.lead.isAtRest ?? true }
}
