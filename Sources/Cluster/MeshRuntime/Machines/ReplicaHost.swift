internal import MeshCore
internal import MeshRaft

/// A node asks a group's leader to remove its damaged replica, so that a new one can take its place.
struct RebuildRequest: Sendable {
    var group: GroupID
    /// The damaged replica was added at or before this index; 0 until a leader has named one.
    var fence: LogIndex
}

struct RebuildAnswer: Sendable {
    var group: GroupID
    var fence: LogIndex
    var incarnation: GroupIncarnation
    var term: Term
    /// The committed configuration is without the damaged replica.
    var isRemoved: Bool
}

/// What repairs, recoveries and backups need of a shard, whatever its kind of group.
protocol ReplicaHost: AnyObject {
    func replicaReports(at moment: Moment) -> [ReplicaReport]
    func perform(_ order: RecoveryOrder, at moment: Moment)
    func remove(damaged requests: [RebuildRequest], of node: NodeID, at moment: Moment) -> [RebuildAnswer]
    func discard(damaged answer: RebuildAnswer)
    func pause(for backup: UInt64) -> Bool
    func isPaused(for backup: UInt64) -> Bool
    func writeStates(at moment: Moment)
    func resume(after backup: UInt64, at moment: Moment)
    func logEnds() -> [GroupID: LogIndex]
    func purgeLogs(through ends: [GroupID: LogIndex], at moment: Moment) -> Bool
}

extension Shard: ReplicaHost {
    /// Each new replica may need a snapshot, so a shard rebuilds only a few at a time.
    private static var rebuildsMax: Int { 16 }

    func replicaReports(at moment: Moment) -> [ReplicaReport] {
        let running = self.groups.compactMap { self.raft(of: $0) }.map { raft in
            ReplicaReport(
                group: raft.group, condition: raft.shortfall == nil ? .running : .short, id: raft.id,
                incarnation: raft.incarnation, term: raft.term, last: raft.log.last, replicas: raft.replicas,
                isLeader: raft.isReady, hasLease: raft.leaseEnd(at: moment.now) != nil)
        }
        return running
            + self.absent.map { group, absent in
                var report = ReplicaReport(
                    group: group, condition: .removed, id: ReplicaID(node: self.node, addedAt: 0))
                switch absent {
                case .damaged: report.condition = self.diverged.contains(group) ? .diverged : .damaged
                case .leaving(_, let incarnation, _), .removed(let incarnation, _, _): report.incarnation = incarnation
                }
                return report
            }
    }

    // MARK: Forced recovery

    func perform(_ order: RecoveryOrder, at moment: Moment) {
        guard order.action != .create else { return self.create(order.group, order.incarnation, for: 0, at: moment) }
        if order.action == .discard {
            self.discard(order.group, addedAt: 0, in: GroupIncarnation(counter: 0, id: 0), term: 0)
        }
        self.visit(order.group, at: moment) { replica, turn in
            guard replica.raft.incarnation.counter < order.incarnation.counter else { return }
            if order.action == .discard {
                replica.ending = .removed
            } else if !replica.raft.isReplacing {
                replica.committed = nil
                replica.stepping(at: moment, into: &turn) { raft, effects in
                    raft.recover(as: order.incarnation, at: moment.now, into: &effects)
                }
            }
        }
    }

    // MARK: Rebuilding

    /// Only a leader with a lease answers, because a deposed one might name a fence below the damaged replica.
    func remove(damaged requests: [RebuildRequest], of node: NodeID, at moment: Moment) -> [RebuildAnswer] {
        var rebuilding = self.groups.count { group in
            guard let replica = self.replicas[group], replica.values.isReady else { return false }
            return replica.raft.replicas.learners.contains { $0.node == node && replica.raft.hasStarted($0) }
        }
        return requests.compactMap { request in
            guard let raft = self.raft(of: request.group), raft.leaseEnd(at: moment.now) != nil else { return nil }
            rebuilding += 1
            guard request.fence > 0 || rebuilding <= Self.rebuildsMax else { return nil }
            var answer = RebuildAnswer(
                group: request.group, fence: request.fence > 0 ? request.fence : raft.log.last.index,
                incarnation: raft.incarnation, term: raft.term, isRemoved: false)
            guard let old = raft.replicas.replica(on: node), old.addedAt <= answer.fence else {
                answer.isRemoved = raft.history.latest.index <= raft.commit
                return answer
            }
            self.visit(request.group, at: moment) { replica, turn in
                replica.step(.change(GroupReplica<Lead>.number(0, .plan), .remove(old)), at: moment, into: &turn)
                replica.planAt = moment.now
            }
            return answer
        }
    }

    func discard(damaged answer: RebuildAnswer) {
        guard answer.isRemoved else { return }
        self.discard(answer.group, addedAt: answer.fence, in: answer.incarnation, term: answer.term)
    }

    /// Deletes a damaged replica. Only one that is added after `addedAt` can take its place.
    private func discard(_ group: GroupID, addedAt: LogIndex, in incarnation: GroupIncarnation, term: Term) {
        guard case .damaged = self.absent[group], !self.diverged.contains(group), !self.isStopped else { return }
        let fence = ReplicaID(node: self.node, addedAt: addedAt)
        self.absent[group] = .leaving(fence, incarnation, term)
        self.turn.jobs.append(GroupJob(group, .remove(self.damagedIDs.removeValue(forKey: group) ?? fence)))
    }

    // MARK: Backups

    /// Stops applying entries. Nothing is acknowledged or passed on before it is applied, so this freezes every effect.
    /// Returns false while another backup has paused the shard.
    func pause(for backup: UInt64) -> Bool {
        if self.environment.pausedFor == nil { self.environment.pausedFor = backup }
        return self.isPaused(for: backup)
    }

    func isPaused(for backup: UInt64) -> Bool { self.environment.pausedFor == backup }

    func writeStates(at moment: Moment) {
        for group in self.groups { self.visit(group, at: moment) { $0.writeState(into: &$1) } }
    }

    func resume(after backup: UInt64, at moment: Moment) {
        guard self.isPaused(for: backup) else { return }
        self.environment.pausedFor = nil
        for group in self.groups { self.visit(group, at: moment) { $0.advanceApplying(at: moment, into: &$1) } }
    }
}

extension Raft {
    /// Whether this leader has heard from the follower.
    fileprivate func hasStarted(_ id: ReplicaID) -> Bool {
        self.followers.contains { $0.id == id && ($0.match > 0 || $0.isInstalling) }
    }
}

extension PartitionNode {
    /// Runs `body` on every shard, between two of its turns.
    @discardableResult
    func updateShards<Result: Sendable>(_ body: @Sendable (any ReplicaHost, Moment) -> Result) -> [Result] {
        [self.metaDriver.update { body($0, $1) }] + self.surroundings.lanes.map { $0.driver.update { body($0, $1) } }
    }

    func updateShard(of group: GroupID, _ body: @Sendable (any ReplicaHost, Moment) -> Void) {
        guard let partition = FirstGroups.partition(of: group) else { return self.metaDriver.update { body($0, $1) } }
        self.surroundings.lane(of: partition)?.driver.update { body($0, $1) }
    }

    var allGroups: [GroupID] { (0...self.configuration.placement.partitions).map { GroupID(UInt32($0)) } }
}
