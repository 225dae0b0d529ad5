public import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// One partition as its leader sees it, or, while it has none, as one of its replicas does.
public struct PartitionStatus: Hashable, Sendable {
    public struct Replica: Hashable, Sendable {
        public var node: NodeID
        public var isVoter: Bool
        /// Entries of the leader's log that it has not said to hold.
        public var lag: UInt64
        /// Its node was not heard of late, or it lacks what it once said to hold: it keeps nothing safe now.
        public var isSilent: Bool
    }

    public var partition: Partition
    /// Nil if its replica here knows none.
    public var leader: NodeID?
    public var term: UInt64
    /// Voters first, each in ascending order; the leader is one of them.
    public var replicas: [Replica]
    /// That wait, and their bytes.
    public var messages: UInt64
    public var messageBytes: UInt64
    public var logBytes: UInt64

    /// That hold what is acknowledged, as far as the leader hears.
    public var voters: Int { self.replicas.count { $0.isVoter && !$0.isSilent } }
}

extension PartitionStatus {
    init(of replica: GroupReplica<PartitionLead>, _ partition: Partition, at now: Instant) {
        let raft = replica.raft
        let leader = raft.isReady ? raft.id.node : nil
        let last = raft.log.last.index
        let followers = Dictionary(raft.followers.map { ($0.id, $0) }) { first, _ in first }
        self.init(
            partition: partition, leader: leader, term: raft.term,
            replicas: raft.replicas.all.map { id in
                let follower = followers[id]
                // Only a leader knows what the others lack.
                let match = id == raft.id || leader == nil ? last : follower?.match ?? 0
                return Replica(
                    node: id.node, isVoter: raft.replicas.isVoter(id), lag: last - min(match, last),
                    isSilent: id != raft.id && !(follower.map { replica.isHeard($0, at: now) && !$0.isShort } ?? false))
            }, messages: replica.state.totals.messages, messageBytes: replica.state.totals.messageBytes,
            logBytes: UInt64(clamping: raft.log.bytes))
    }
}

/// The partitions that one node leads, and those with a replica there that nobody leads, as the body of an `answer` frame.
struct PartitionListing: Sendable {
    var partitions: [PartitionStatus]

    // Kind, u16 count, each: partition, u8 and the leader if it is 1, term u64, messages u64, their bytes u64, log bytes u64, u8
    // replicas, each: node, u8 with 1 for a voter and 2 for one that is silent, lag u64.
    func encoded() -> [UInt8] {
        var writer = WireWriter()
        writer.write(3 as UInt8)
        writer.write(UInt16(clamping: self.partitions.count))
        for status in self.partitions.prefix(Int(UInt16.max)) {
            writer.write(status.partition.index)
            writer.write((status.leader == nil ? 0 : 1) as UInt8)
            if let leader = status.leader { writer.write(leader) }
            writer.write(status.term)
            writer.write(status.messages)
            writer.write(status.messageBytes)
            writer.write(status.logBytes)
            writer.write(UInt8(clamping: status.replicas.count))
            for replica in status.replicas {
                writer.write(replica.node)
                writer.write((replica.isVoter ? 1 : 0) | (replica.isSilent ? 2 : 0) as UInt8)
                writer.write(replica.lag)
            }
        }
        return writer.bytes
    }

    init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        guard try reader.read(UInt8.self) == 3 else { throw WireError(.unknownKind, at: 0) }
        self.partitions = []
        for _ in 0..<(try reader.read(UInt16.self)) {
            var status = PartitionStatus(
                partition: Partition(index: try reader.read()),
                leader: try reader.read(UInt8.self) == 1 ? try reader.nodeID() : nil, term: try reader.read(),
                replicas: [], messages: try reader.read(), messageBytes: try reader.read(), logBytes: try reader.read())
            for _ in 0..<(try reader.read(UInt8.self)) {
                let node = try reader.nodeID()
                let flags: UInt8 = try reader.read()
                status.replicas.append(
                    .init(node: node, isVoter: flags & 1 != 0, lag: try reader.read(), isSilent: flags & 2 != 0))
            }
            self.partitions.append(status)
        }
        try reader.end()
    }

    init(partitions: [PartitionStatus]) { self.partitions = partitions }
}
