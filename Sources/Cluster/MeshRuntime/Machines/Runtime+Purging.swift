internal import MeshRaft

// A deleted value stays in the log entries that wrote it, and a group with little traffic keeps those indefinitely.
extension Runtime {
    /// Followers have this long to fetch the entries. Later they need a snapshot.
    private static let purgeNotice = Duration.seconds(10)

    /// Drops the entries that this node's logs have now. Returns false if some of them are still needed.
    public func purgeLogs() async throws -> Bool {
        let ends = self.partitions.updateShards { shard, _ in shard.logEnds() }
            .reduce(into: [GroupID: LogIndex]()) { $0.merge($1) { $1 } }
        try await Task.sleep(for: Self.purgeNotice)
        let results = self.partitions.updateShards { $0.purgeLogs(through: ends, at: $1) }
        await self.partitions.metaDriver.finishTurn()
        for lane in self.partitions.surroundings.lanes { await lane.driver.finishTurn() }
        return !results.contains(false)
    }
}

extension Shard {
    func logEnds() -> [GroupID: LogIndex] { self.replicas.mapValues { $0.raft.log.last.index } }

    func purgeLogs(through ends: [GroupID: LogIndex], at moment: Moment) -> Bool {
        var isComplete = true
        for group in self.groups {
            guard let end = ends[group] else { continue }
            self.visit(group, at: moment) { replica, turn in
                replica.step(.purge(through: end), at: moment, into: &turn)
                if replica.raft.log.base.index < min(end, replica.raft.log.last.index) { isComplete = false }
            }
        }
        return isComplete
    }
}
