public import MeshAPI
public import MeshCapabilities
public import MeshCore
internal import MeshMailboxes
public import MeshRaft

extension Runtime: PartitionedMesh {
    public var placement: Placement { self.partitions.configuration.placement }

    public var meshVersion: UInt16 { self.gate.version }

    public var leaderships: [Partition: UInt64] {
        var terms: [Partition: UInt64] = [:]
        for lane in self.partitions.surroundings.lanes {
            lane.driver.inspect { shard in
                for (group, replica) in shard.replicas where replica.raft.isReady {
                    if let partition = FirstGroups.partition(of: group) { terms[partition] = UInt64(replica.raft.term) }
                }
            }
        }
        return terms
    }

    public var administration: (any ActorAdministration)? { self }

    public func leads(actor path: ActorPath) -> Bool {
        let partition = self.placement.partition(of: path)
        return self.partitions.surroundings.lane(of: partition)?.service.leads(partition) == true
    }

    /// The member that this node takes for the leader of the actor's partition.
    public func leader(ofActor path: ActorPath) -> NodeID? { self.partitions.leader(of: path) }

    public func entries(
        prefix: String, from start: String, limit: Int, in partition: Partition
    ) async throws -> [StorageEntry] {
        let read = StateRead.range(
            prefix: PartitionKeys.shared(prefix.utf8), start: PartitionKeys.shared(start.utf8), limit: limit,
            bytesMax: .max)
        return try await self.partitions.readAsLeader([read], of: partition).joined()
            .map { StorageEntry(key: Array($0.key.dropFirst()), value: $0.value) }
    }

    public func stored(_ reads: [StateRead], in partition: Partition) async throws -> [[StorageEntry]] {
        try await self.partitions.readAsLeader(reads, of: partition)
    }

    public func hosts(for path: ActorPath, _ placement: ActorPlacement) -> [NodeID] {
        self.partitions.hosting.choice(for: path, placement).judgements.compactMap { judgement in
            if case .fits = judgement.finding { judgement.node } else { nil }
        }
    }
}
