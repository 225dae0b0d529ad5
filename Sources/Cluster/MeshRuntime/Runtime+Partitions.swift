public import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement

extension Runtime {
    /// The status of each partition that this node leads.
    public var partitionStatus: [PartitionStatus] { self.partitions.status.filter { $0.leader != nil } }

    /// Calls `list` with the members that answer, and counts the partitions that its listing may lack.
    ///
    /// Each member lists what it leads at the moment when it is asked. So a partition is certain to be in the listing only
    /// if it has the same leader and term before and after. A silent member is asked once, to wait for it only once.
    func listing<Listing>(_ list: ([NodeID]) async -> Listing) async -> (Listing, missing: [String], leaderless: Int) {
        let members = Set(self.possibleHolders + [self.directory.localID])
        let before = await self.partitionStatuses(of: members)
        let answering = members.subtracting(before.silent)
        let listing = await list(Array(answering))
        let after = await self.partitionStatuses(of: answering)
        let leaderless = zip(before.known, after.known).count {
            $0.leader == nil || $0.leader != $1.leader || $0.term != $1.term
        }
        return (listing, before.silent.map(self.name(of:)), leaderless)
    }

    /// All partitions, as the members that lead them see them.
    public func partitionsView() async -> PartitionsView {
        let (known, missing) = await self.partitionStatuses()
        let wanted = self.partitions.meta.replicasWanted
        let alive = Set(self.directory.placeable)
        return PartitionsView(
            partitions: known.map { self.view(of: $0, wanted: wanted, alive: alive) }, missing: missing.sorted())
    }

    /// Returns the most authoritative status of each partition, and the names of the members that did not answer.
    func partitionStatuses() async -> (known: [PartitionStatus], missing: [String]) {
        let (known, silent) = await self.partitionStatuses(of: Set(self.possibleHolders))
        return (known, silent.map(self.name(of:)))
    }

    private func partitionStatuses(of members: Set<NodeID>) async -> (known: [PartitionStatus], silent: [NodeID]) {
        let partitions = self.partitions
        let local = self.directory.localID
        let deadline = MonotonicClock.now + self.configuration.listingTimeout
        return await withTaskGroup(of: (NodeID, [PartitionStatus]?).self) { group in
            group.addTask { (local, partitions.status) }
            for peer in members where peer != local {
                group.addTask {
                    let body = await self.ask(peer, .partitions, deadline: deadline)
                    return (peer, body.flatMap { try? PartitionListing(decoding: $0).partitions })
                }
            }
            var known: [Partition: PartitionStatus] = [:]
            var silent: [NodeID] = []
            for await (node, statuses) in group {
                guard let statuses else {
                    silent.append(node)
                    continue
                }
                for status in statuses where known[status.partition].map(status.isBetter(than:)) ?? true {
                    known[status.partition] = status
                }
            }
            let all = (0..<partitions.configuration.placement.partitions).map { index in
                let partition = Partition(index: UInt16(index))
                return known[partition] ?? PartitionStatus(wanted: partitions.placed(partition), partition)
            }
            return (all, silent)
        }
    }

    private func view(of status: PartitionStatus, wanted: Int, alive: Set<NodeID>) -> PartitionView {
        let isAway = { (replica: PartitionStatus.Replica) -> Bool in
            guard status.leader != nil else { return !alive.contains(replica.node) }
            // A new leader counts every follower as heard at first, also one that has never answered.
            return replica.isSilent || replica.lag > 0 && !alive.contains(replica.node)
        }
        let voters = status.replicas.filter(\.isVoter)
        let state =
            if status.leader != nil {
                voters.count(where: { !isAway($0) }) < wanted ? "under_replicated" : "ok"
            } else {
                !voters.isEmpty && voters.count(where: isAway) * 2 >= voters.count ? "no_quorum" : "no_leader"
            }
        return PartitionView(
            partition: Int(status.partition.index), state: state,
            replicas: status.replicas.map { replica in
                PartitionView.Replica(
                    node: self.name(of: replica.node),
                    role: replica.node == status.leader ? "leader" : replica.isVoter ? "voter" : "learner",
                    lag: replica.lag, silent: isAway(replica))
            }, messages: status.messages, message_bytes: status.messageBytes, log_bytes: status.logBytes)
    }
}

extension PartitionStatus {
    /// Whoever leads knows best; one that has not heard of its successor yet may claim to lead as well.
    fileprivate func isBetter(than other: PartitionStatus) -> Bool {
        (self.leader == nil ? 0 : 1, self.term) >= (other.leader == nil ? 0 : 1, other.term)
    }

    /// Nobody who answers has a replica: it is known at most where they were to be.
    fileprivate init(wanted: PlacedPartition?, _ partition: Partition) {
        self.init(
            partition: partition, leader: nil, term: 0,
            replicas: (wanted?.replicas ?? []).map { Replica(node: $0, isVoter: true, lag: 0, isSilent: true) },
            messages: 0, messageBytes: 0, logBytes: 0)
    }
}

extension PartitionNode {
    func placed(_ partition: Partition) -> PlacedPartition? {
        guard let state = self.meta.metaState, Int(partition.index) < state.placement.count else { return nil }
        return state.placement[Int(partition.index)]
    }
}
