internal import MeshAPI
package import MeshCore
internal import MeshMailboxes
internal import MeshRaft

extension Runtime: LocalReplicas {
    /// If this node's disk stalls, the caller asks the leader.
    private static let localReadTimeout = Duration.seconds(2)

    package func localValue(_ key: String, of actor: ActorPath) async -> [UInt8]? {
        let partition = self.placement.partition(of: actor)
        let group = FirstGroups.group(of: partition)
        let driver = self.partitions.surroundings.lane(of: partition)?.driver
        guard driver?.inspect({ $0.replicas[group] != nil }) == true else { return nil }
        let (answers, continuation) = AsyncStream.makeStream(of: [[StorageEntry]].self)
        self.partitions.read([.key(PartitionKeys.value(actor, Array(key.utf8)))], of: partition) {
            continuation.yield($0)
        }
        MeshAPI.Alarm.set(within: Self.localReadTimeout) { continuation.finish() }
        for await lists in answers { return lists.first?.first.flatMap { try? StateValue(decoding: $0.value).bytes } }
        return nil
    }
}
