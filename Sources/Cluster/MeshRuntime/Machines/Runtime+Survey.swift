internal import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import MeshRaft
internal import Synchronization

// Asking the members about their replicas, and the background work that builds on it.
extension Runtime {
    private static let requestTimeout = Duration.seconds(10)
    private static let upkeepInterval = Duration.seconds(2)
    private static let rebuildInterval = Duration.milliseconds(200)
    /// `/readyz` needs no token, so it must not let anybody flood the mesh with surveys.
    private static let readinessChecksMax = 4

    public var evictions: Evictions { self.partitions.evictions }

    /// Whether a replica on this node is damaged or has diverged.
    public var hasStoppedReplicas: Bool { !self.partitions.meta.damages.isEmpty }

    /// Throws `unavailable` unless every group has all its replicas up, so that any one node can be taken away.
    public func requireReplicated() async throws {
        defer { self.readinessChecks.subtract(1, ordering: .relaxed) }
        guard self.readinessChecks.add(1, ordering: .relaxed).newValue <= Self.readinessChecksMax else {
            throw MeshError(.unavailable, "too many checks of replication are in progress")
        }
        let wanted = self.partitions.meta.replicasWanted
        let survey = try await self.survey()
        // The meta group has five voters only in a mesh of five or more, whatever the setting.
        var lacking = self.partitions.allGroups.filter {
            !survey.isReplicated($0, count: $0 == FirstGroups.meta ? min(wanted, 3) : wanted)
        }
        guard let first = lacking.first else { return }
        if first == FirstGroups.meta { lacking.removeFirst() }
        let subject =
            lacking.isEmpty
            ? "the meta group has" : lacking.count == 1 ? "1 partition has" : "\(lacking.count) partitions have"
        throw MeshError(
            .unavailable, "\(subject) a replica that is missing, down or behind, with \(wanted) wanted",
            hint: "wait before you stop another node; 'meshnode status' shows what is missing"
                + (self.possibleHolders.count < wanted
                    ? ". A mesh that stays this small needs 'meshnode settings --replicas'" : ""))
    }

    // MARK: Asking

    /// This node, and the running members that may have replicas.
    var liveMembers: [NodeID] {
        Set(self.possibleHolders + [self.directory.localID]).filter { !self.evictions.contains($0) }.sorted()
    }

    func ask(_ node: NodeID, _ request: ReplicaRequest, timeout: Duration = Runtime.requestTimeout) async throws
        -> [UInt8]
    {
        let answer = try await self.services.request(request.bytes, of: ReplicaService.name, on: node, timeout: timeout)
        return try ServiceAnswer(decoding: answer).result.get()
    }

    /// Throws unless all of them answer.
    @discardableResult
    func ask(all nodes: [NodeID], _ request: ReplicaRequest) async throws -> [NodeID: [UInt8]] {
        try await withThrowingTaskGroup(of: (NodeID, [UInt8]).self) { group in
            for node in nodes {
                group.addTask {
                    let answer = try await self.ask(node, request)
                    return (node, answer)
                }
            }
            var answers: [NodeID: [UInt8]] = [:]
            for try await (node, answer) in group { answers[node] = answer }
            return answers
        }
    }

    /// Leaves out those that do not answer in time.
    @discardableResult
    func answers(of nodes: [NodeID], to request: ReplicaRequest, within timeout: Duration) async -> [NodeID: [UInt8]] {
        await withTaskGroup(of: (NodeID, [UInt8]?).self) { group in
            for node in nodes {
                group.addTask {
                    let answer = try? await self.ask(node, request, timeout: timeout)
                    return (node, answer)
                }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }

    func survey(of nodes: [NodeID]? = nil, with request: ReplicaRequest = .report) async throws -> Survey {
        let reports = try await self.ask(all: nodes ?? self.liveMembers, request).mapValues {
            try NodeReport(bytes: $0)
        }
        return Survey(reports, gossip: self.partitions.meta.state.withLock { $0.members })
    }

    // MARK: Upkeep

    /// Follows evictions and rebuilds damaged replicas, until the task is cancelled.
    func maintainReplicas() async {
        var fences: [GroupID: LogIndex] = [:]
        var round = 0
        while !Task.isCancelled {
            await self.learnEvictions(mayAsk: round.isMultiple(of: 5))
            let isRebuilding = await self.rebuildDamaged(&fences)
            round += 1
            try? await Task.sleep(for: isRebuilding ? Self.rebuildInterval : Self.upkeepInterval)
        }
    }

    /// For a node that was down when the eviction was announced.
    private func learnEvictions(mayAsk: Bool) async {
        if let meta = self.partitions.meta.metaState {
            await self.evictions.add(meta.members.filter(\.isEvicted).map(\.id))
        } else if mayAsk, let leader = self.partitions.meta.leader,
            let nodes = try? [NodeID](bytes: await self.ask(leader, .evict([])))
        {
            await self.evictions.add(nodes)
        }
    }

    /// One round of asking the leaders to replace the damaged replicas here. Returns whether any leader answered.
    private func rebuildDamaged(_ fences: inout [GroupID: LogIndex]) async -> Bool {
        let requests = self.partitions.meta.damages.filter { !$0.isDiverged }.map {
            RebuildRequest(group: $0.group, fence: fences[$0.group] ?? 0)
        }
        guard !requests.isEmpty else { return false }
        let local = self.directory.localID
        let peers = self.partitions.meta.state.withLock { $0.members }.filter {
            $0.isAlive && $0.id != local && $0.role != .withoutReplicas
        }
        var isAnswered = false
        for peer in peers {
            let body = try? await self.ask(peer.id, .rebuild(requests, on: local), timeout: Self.upkeepInterval)
            for answer in body.flatMap({ try? [RebuildAnswer](bytes: $0) }) ?? [] {
                isAnswered = true
                fences[answer.group] = answer.isRemoved ? nil : answer.fence
                self.partitions.updateShard(of: answer.group) { shard, _ in shard.discard(damaged: answer) }
            }
        }
        return isAnswered
    }
}
