internal import MeshAPI
public import MeshCore
internal import MeshPlacement
internal import MeshRaft
internal import Synchronization

// Which members the mesh can do without.
extension Runtime {
    private static let votersTimeout = Duration.milliseconds(500)

    /// The running members of which any one can be lost, while every group in which it votes keeps a quorum.
    /// Nil before this node knows its mesh, or if a member that is alive does not answer in time.
    public func dispensableMembers() async -> Set<NodeID>? {
        guard self.knowsMesh else { return nil }
        let reports = await self.answers(of: self.liveMembers, to: .voters, within: Self.votersTimeout)
            .compactMapValues { try? VoterReport(bytes: $0) }
        let expected = self.partitions.meta.state.withLock { $0.members }.filter {
            $0.isAlive && $0.role != .withoutReplicas
        }
        guard expected.allSatisfy({ reports[$0.id] != nil }) else { return nil }
        let sound = Set(reports.filter(\.value.isSound).keys)
        var dispensable = Set(reports.keys)
        for voters in Set(reports.values.flatMap(\.configurations)) {
            let up = sound.intersection(voters)
            dispensable.subtract(voters.filter { up.subtracting([$0]).count <= voters.count / 2 })
        }
        return dispensable
    }
}

/// Who votes in the groups that have a replica on one node.
struct VoterReport: Sendable {
    /// The distinct sets of voters, which are far fewer than the groups.
    var configurations: [[NodeID]]
    /// None of the node's replicas is damaged or lacks acknowledged writes, so its votes can be relied on.
    var isSound: Bool
}

extension VoterReport: ReplicaCodable {
    init(of node: PartitionNode) {
        let shards =
            [node.metaDriver.inspect { $0.voters }] + node.surroundings.lanes.map { $0.driver.inspect { $0.voters } }
        self.init(configurations: Array(Set(shards.flatMap(\.configurations))), isSound: shards.allSatisfy(\.isSound))
    }

    func write(to writer: inout WireWriter) {
        self.configurations.write(to: &writer)
        writer.write(UInt8(self.isSound ? 1 : 0))
    }

    init(from reader: inout WireReader) throws(WireError) {
        self.init(configurations: try reader.value(), isSound: try reader.read(UInt8.self) == 1)
    }
}

extension Shard {
    fileprivate var voters: VoterReport {
        VoterReport(
            configurations: self.replicas.values.map { $0.raft.replicas.voters.map(\.node) },
            isSound: self.damages.isEmpty && self.replicas.values.allSatisfy { $0.raft.shortfall == nil })
    }
}
