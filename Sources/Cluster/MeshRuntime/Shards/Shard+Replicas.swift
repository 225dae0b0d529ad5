internal import MeshCore
public import MeshRaft

/// Replicas come and go: found on the disk, created here, begun by a leader's word, removed.
extension Shard {
    /// What storage found, once, before anything else.
    public func recover(_ found: [RecoveredGroup], marks: [GroupID: CommitMark] = [:], at moment: Moment) {
        for group in found {
            switch group {
            case .replica(let recovered):
                let mark = marks[recovered.group].flatMap { $0.incarnation == recovered.incarnation ? $0 : nil }
                if let mark, mark.isDiverged {
                    self.noteDiverged(recovered.group, at: mark)
                } else {
                    self.begin(recovered, committed: mark, at: moment)
                }
            case .removed(let group, let incarnation, let addedAt, let term):
                self.absent[group] = .removed(incarnation, addedAt: addedAt, term)
            case .damaged(let group, let error): self.absent[group] = .damaged(error)
            }
        }
    }

    func create(_ group: GroupID, _ incarnation: GroupIncarnation, for id: UInt64, at moment: Moment) {
        guard !self.isStopped else { return self.turn.results.append((id, .notHere)) }
        var isVacant = self.absent[group] == nil
        if case .removed(let old, _, _) = self.absent[group] { isVacant = old.counter < incarnation.counter }
        guard self.replicas[group] == nil, isVacant else {
            return self.turn.results.append((id, .exists))
        }
        let replica = ReplicaID(node: self.node, addedAt: 0)
        self.creating[group] = id
        self.beginFresh(group, incarnation, replica, ReplicaSet(voters: [replica]), at: moment)
    }

    private func beginFresh(
        _ group: GroupID, _ incarnation: GroupIncarnation, _ id: ReplicaID, _ replicas: ReplicaSet, at moment: Moment
    ) {
        let fresh = RecoveredReplica.fresh(
            group: group, incarnation: incarnation, id: id, replicas: replicas, settings: self.settings.raft)
        // Before any write of it: jobs of one group are done in order.
        self.turn.jobs.append(GroupJob(group, .create(fresh)))
        self.begin(fresh, at: moment)
    }

    private func begin(_ recovered: RecoveredReplica, committed: CommitMark? = nil, at moment: Moment) {
        let group = recovered.group
        precondition(self.replicas[group] == nil, "\(group) runs already")
        let raft = Raft(
            recovered, life: self.life, settings: self.settings.raft, seed: self.random.next(), at: moment.now)
        let replica = GroupReplica<Lead>(
            raft, state: self.makers.state, lead: self.makers.lead(group, self.random.next()),
            environment: self.environment, observer: self.observer)
        replica.wanted = self.wanted[group] ?? []
        replica.committed = committed
        if recovered.applied > committed?.position.index ?? 0, let term = recovered.log.term(at: recovered.applied) {
            replica.committed = replica.values.mark(at: LogPosition(index: recovered.applied, term: term))
        }
        self.replicas[group] = replica
        self.absent[group] = nil
        self.groups.insert(group, at: self.groups.firstIndex { $0 > group } ?? self.groups.count)
        self.visit(group, at: moment) { $0.start(at: moment, into: &$1) }
    }

    /// A leader speaks to a replica that is not here yet: an entry has added it. False: the message is for nobody.
    ///
    /// Only appends and snapshots begin one, for a candidate may ask for one that was removed; and only one that was added
    /// later than any that was here, for an earlier one's votes are forgotten. Later is a higher index or, where a leader was
    /// deposed before the entry that added the one here was committed, a later term: had it been, no later leader could speak to
    /// one that was added before.
    func beginReplica(for message: RaftMessage, at moment: Moment) -> Bool {
        guard !self.isStopped, message.to.node == self.node, message.group.number < self.settings.groups else {
            return false
        }
        switch message.body {
        case .append, .snapshotChunk: break
        // Somebody needs the word of a learner that has never heard of the group: it has nothing, and says so.
        case .voteRequest where self.replicas[message.group] == nil && self.absent[message.group] == nil: break
        default: return false
        }
        if let replica = self.replicas[message.group] {
            let isReplaced =
                replica.raft.incarnation == message.incarnation
                ? Self.isLater(message, than: replica.raft.id.addedAt, in: replica.raft.term)
                : replica.raft.incarnation.counter < message.incarnation.counter
            guard isReplaced else { return true }
            // It was removed without knowing. The new one begins when the old one's data are gone.
            replica.ending = .removed
            self.end(message.group, at: moment)
            return false
        }
        switch self.absent[message.group] {
        case .leaving, .damaged: return false
        // A later incarnation counts its entries anew.
        case .removed(let incarnation, let addedAt, let term):
            guard
                message.incarnation.counter > incarnation.counter
                    || (message.incarnation == incarnation && Self.isLater(message, than: addedAt, in: term))
            else { return false }
        // Whoever a group began with has its disk, or has lost it and is nobody.
        case nil: guard message.to.addedAt > 0 else { return false }
        }
        self.beginFresh(message.group, message.incarnation, message.to, .empty, at: moment)
        return true
    }

    private static func isLater(_ message: RaftMessage, than addedAt: LogIndex, in term: Term) -> Bool {
        message.to.addedAt > addedAt || (1..<max(addedAt, 1) ~= message.to.addedAt && message.term > term)
    }

    /// Takes a replica down, for the reason that it gives; without one, because the node stops.
    func end(_ group: GroupID, at moment: Moment) {
        guard let replica = self.replicas.removeValue(forKey: group) else { return }
        self.groups.removeAll { $0 == group }
        self.gathering.removeAll { $0 == group }
        self.neighbours.note([], of: group)
        self.sleepers.forgetClaims()
        replica.end(at: moment, into: &self.turn)
        // A leader that commits its own removal never becomes a follower, and the node would go on believing that it leads.
        if replica.ending != nil, replica.raft.role == .leader {
            self.turn.roles.append(.init(group: group, role: .follower, term: replica.raft.term, leader: nil))
        }
        if let id = self.creating.removeValue(forKey: group) { self.turn.results.append((id, .notHere)) }
        switch replica.ending {
        case .removed:
            self.absent[group] = .leaving(replica.raft.id, replica.raft.incarnation, replica.raft.term)
            self.turn.jobs.append(GroupJob(group, .remove(replica.raft.id)))
        case .damaged(let error):
            self.absent[group] = .damaged(error)
            self.damagedIDs[group] = replica.raft.id
        case .diverged(let mark): self.noteDiverged(group, at: mark)
        case nil: break
        }
    }

    private func noteDiverged(_ group: GroupID, at mark: CommitMark) {
        self.diverged.insert(group)
        self.absent[group] = .damaged(
            StorageError(
                .failed, operation: "follow the leader of \(group)",
                detail: "it lacks entry \(mark.position), which is committed"))
    }

    // MARK: The disk's answers

    func receive(_ answer: GroupAnswer, at moment: Moment) {
        if case .leaving(let id, let incarnation, let term) = self.absent[answer.group] {
            if case .removed = answer.result {
                self.absent[answer.group] = .removed(incarnation, addedAt: id.addedAt, term)
            }
            return
        }
        self.visit(answer.group, at: moment) { replica, turn in
            switch answer.result {
            case .created:
                if let id = self.creating.removeValue(forKey: answer.group) { turn.results.append((id, .done)) }
            case .stored(let sequence): replica.step(.stored(through: sequence), at: moment, into: &turn)
            case .applied(let index): replica.written(through: index, at: moment, into: &turn)
            case .loaded(let purpose, let entries): replica.step(.loaded(purpose, entries), at: moment, into: &turn)
            case .read(let number, let lists): replica.wasRead(number, lists, at: moment, into: &turn)
            case .snapshot(let input): replica.received(input, at: moment, into: &turn)
            case .damaged(let error): replica.ending = .damaged(error)
            case .removed: break
            }
        }
    }
}
