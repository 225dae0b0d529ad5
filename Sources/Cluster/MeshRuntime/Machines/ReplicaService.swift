internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshPlacement
internal import MeshRaft

/// Answers the requests by which members inspect, repair and back up each other's replicas.
struct ReplicaService: MeshService {
    static let name = "replicas"
    /// A node resumes by itself after this time, in case the node that takes the backup has died.
    private static let pauseMax = Duration.seconds(5)
    private static let chunkBytes = 1 << 20

    var name: String { Self.name }
    /// The node owns its services.
    weak var node: PartitionNode?

    func receive(notice: [UInt8]) {}

    func answer(_ request: [UInt8]) async -> [UInt8] {
        let result: Result<[UInt8], MeshError>
        if let node = self.node, let request = try? ReplicaRequest(bytes: request) {
            do { result = .success(try await self.answer(request, on: node)) } catch { result = .failure(error) }
        } else {
            result = .failure(MeshError(.invalidArgument, "the request about replicas cannot be read"))
        }
        return ServiceAnswer(result: result).encoded()
    }

    private func answer(_ request: ReplicaRequest, on node: PartitionNode) async throws(MeshError) -> [UInt8] {
        switch request {
        case .report: return self.report(of: node).bytes
        case .voters: return VoterReport(of: node).bytes
        case .evict(let nodes):
            await node.evictions.add(nodes)
            return node.evictions.all.bytes
        case .recover(let orders):
            node.logger.warning("an operator forces a recovery", metadata: ["groups": "\(orders.count)"])
            for order in orders where order.group.number <= node.configuration.placement.partitions {
                node.updateShard(of: order.group) { $0.perform(order, at: $1) }
            }
        case .rebuild(let requests, let damaged):
            return Array(node.updateShards { $0.remove(damaged: requests, of: damaged, at: $1) }.joined()).bytes
        case .pause(let backup): try self.pause(node, for: backup)
        case .open(let backup): return try await self.openSnapshots(of: node, for: backup).bytes
        case .resume(let backup): node.updateShards { $0.resume(after: backup, at: $1) }
        case .read(let backup, let snapshot, let offset):
            let answers = await node.storage.answers(to: [snapshot.read(backup, at: offset, bytesMax: Self.chunkBytes)])
            guard case .snapshot(.chunkRead(_, _, _, let bytes, let isLast))? = answers.first?.result else {
                throw MeshError(.unavailable, "the snapshot of \(snapshot.group) cannot be read any more")
            }
            if isLast {
                node.storage.perform([GroupJob(snapshot.group, .snapshot(.close(to: .reader(of: backup))))]) { _ in }
            }
            return [isLast ? 1 : 0] + bytes
        case .keep(let backup, let snapshots):
            _ = await node.storage.answers(to: snapshots.map { $0.read(backup, at: 0, bytesMax: 1) })
        case .close(let backup):
            node.storage.perform(node.allGroups.map { GroupJob($0, .snapshot(.close(to: .reader(of: backup)))) }) { _ in
            }
        }
        return []
    }

    private func report(of node: PartitionNode) -> NodeReport {
        let members = (node.meta.metaState?.members ?? []).filter { !$0.isEvicted }
        return NodeReport(
            replicas: Array(node.updateShards { $0.replicaReports(at: $1) }.joined()),
            members: members.map {
                NodeReport.Member(
                    id: $0.id, name: $0.name, isLeaving: $0.isLeaving, isWithoutReplicas: $0.role == .withoutReplicas)
            },
            evicted: node.evictions.all)
    }

    // MARK: Backups

    private func pause(_ node: PartitionNode, for backup: UInt64) throws(MeshError) {
        let paused = node.updateShards { shard, _ in shard.pause(for: backup) }
        node.configuration.executors[0].execute(at: node.configuration.clock().now + Self.pauseMax) { [weak node] in
            node?.updateShards { $0.resume(after: backup, at: $1) }
        }
        guard !paused.contains(false) else { throw MeshError(.unavailable, "another backup is starting") }
    }

    private func openSnapshots(of node: PartitionNode, for backup: UInt64) async throws(MeshError) -> NodeReport {
        var report = self.report(of: node)
        node.updateShards { $0.writeStates(at: $1) }
        await node.metaDriver.finishTurn()
        for lane in node.surroundings.lanes { await lane.driver.finishTurn() }
        let answers = await node.storage.answers(
            to: report.replicas.filter(\.isLeader).map { GroupJob($0.group, .snapshot(.open(to: .reader(of: backup)))) }
        )
        var positions: [GroupID: LogPosition] = [:]
        for answer in answers {
            if case .snapshot(.opened(_, let position)) = answer.result { positions[answer.group] = position }
        }
        guard !node.updateShards({ shard, _ in shard.isPaused(for: backup) }).contains(false) else {
            throw MeshError(.unavailable, "opening the snapshots took longer than \(Self.pauseMax)")
        }
        for place in report.replicas.indices {
            let position = positions[report.replicas[place].group]
            report.replicas[place].isLeader = position != nil
            report.replicas[place].last = position ?? .zero
        }
        return report
    }
}

extension ReplicaID {
    /// The name under which storage keeps the snapshots of a backup open. No replica has it.
    fileprivate static func reader(of backup: UInt64) -> ReplicaID {
        ReplicaID(node: NodeID(high: 0, low: backup), addedAt: .max)
    }
}

extension SnapshotName {
    fileprivate func read(_ backup: UInt64, at offset: UInt64, bytesMax: Int) -> GroupJob {
        GroupJob(
            self.group,
            .snapshot(.readChunk(to: .reader(of: backup), self.position, offset: offset, bytesMax: bytesMax)))
    }
}

extension ShardDriver {
    /// Returns once storage has been given all jobs that the shard has produced so far.
    func finishTurn() async {
        await withCheckedContinuation { continuation in
            if case .full = self.submit(.write(FirstGroups.meta, then: { continuation.resume() })) {
                continuation.resume()
            }
        }
    }
}

extension GroupStorage {
    /// Performs jobs that have one answer each. Returns fewer answers if the task is cancelled.
    func answers(to jobs: [GroupJob]) async -> [GroupAnswer] {
        guard !jobs.isEmpty else { return [] }
        let (stream, continuation) = AsyncStream.makeStream(of: [GroupAnswer].self)
        self.perform(jobs) { continuation.yield($0) }
        var answers: [GroupAnswer] = []
        for await part in stream {
            answers += part
            if answers.count >= jobs.count { break }
        }
        return answers
    }
}
