internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

// Reads beside the lead. A leader that is cut off does not know of its successor, so each read begins with a confirmation.
extension PartitionNode {
    /// Sees every write that was acknowledged before it began, or throws `unavailable`.
    func readAsLeader(_ reads: [StateRead], of partition: Partition) async throws -> [[StorageEntry]] {
        try await self.confirmLeadership(of: partition)
        guard let lists = await firstResult(of: { self.read(reads, of: partition, $0) }), lists.count == reads.count
        else { throw Self.notLeader(of: partition) }
        return lists
    }

    func confirmLeadership(of partition: Partition) async throws {
        guard await firstResult(of: { self.confirmLeadership(of: partition, $0) }) == true else {
            throw Self.notLeader(of: partition)
        }
    }

    /// Under the lease this asks no other node. Without a quorum, the answer is false once the leader steps down.
    func confirmLeadership(of partition: Partition, _ done: @escaping @Sendable (Bool) -> Void) {
        self.command(self.results.add { done($0 == .done) }, FirstGroups.group(of: partition), .confirm)
    }

    func confirmLeaderships() async throws {
        guard await firstResult(of: { self.confirmLeaderships($0) }) == true else {
            throw MeshError(.unavailable, "no quorum has confirmed the leaders on this node", retryAfter: .seconds(1))
        }
    }

    /// For a listing of all that is led here: answers true once each leader is confirmed or has stepped down.
    func confirmLeaderships(_ done: @escaping @Sendable (Bool) -> Void) {
        let led = self.surroundings.lanes.flatMap { lane in
            lane.driver.inspect { shard in shard.led.compactMap { FirstGroups.partition(of: $0.group) } }
        }
        let unconfirmed = Gathering<Partition>(of: led.count) { done(!$0.contains(where: self.leads)) }
        for partition in led { self.confirmLeadership(of: partition) { unconfirmed.add($0 ? [] : [partition]) } }
    }
}
