internal import MeshCore

/// Changes of the replicas, one at a time through the log (Ongaro 2014, chapter 4).
///
/// A dead voter is replaced in four steps: add a learner, let it catch up, remove the dead, promote the learner.
extension Raft {
    mutating func change(_ id: RequestID, _ change: ReplicaChange, at now: Instant, into effects: inout Effects) {
        if let rejection = self.rejection(of: change) { return effects.reject(id, rejection) }
        let index = self.log.last.index + 1
        guard let replicas = self.replicas.applying(change, at: index) else {
            return effects.reject(id, .invalidChange)
        }
        guard self.hearsQuorum(of: replicas, at: now) else { return effects.reject(id, .quorumUnheard) }
        precondition(
            self.keepsMajority(replicas) || !self.settings.checksInvariants,
            "a majority of \(replicas.voters) may lack committed entries: \(self)")
        let entry = LogEntry(index: index, term: self.term, kind: .configuration, payload: replicas.payload)
        effects.list.append(.accepted(id, entry.position))
        self.append([entry], into: &effects)
        self.adopt(entry)
        self.leadership?.busyAt = now
        self.followReplicas(at: now)
    }

    /// Whether every majority of the next voters overlaps every majority that has committed an entry, and a new voter has
    /// the data.
    private func keepsMajority(_ next: ReplicaSet) -> Bool {
        let changed = Set(next.voters).symmetricDifference(self.replicas.voters)
        return self.history.latest.index <= self.commit && !next.voters.isEmpty && changed.count <= 1
            && changed.filter(next.isVoter).allSatisfy(self.hasCaughtUp)
    }

    /// Whether enough of these voters have answered this leader lately. A change without them could be neither committed nor
    /// undone: the group would stand still until they are back. Whoever was just elected takes nobody's word for granted.
    private func hearsQuorum(of replicas: ReplicaSet, at now: Instant) -> Bool {
        let limit = self.settings.electionTimeout.upperBound * self.slowness
        let isHeard = { (voter: ReplicaID) in
            if voter == self.id { return true }
            guard let progress = self.leadership?.followers.first(where: { $0.id == voter }) else { return false }
            return progress.renewedAt != nil && now < progress.heardAt + limit
        }
        // One of two goes only with the word of both.
        let isParting = self.replicas.voters.count == 2 && replicas.voters.count == 1
        return isParting
            ? self.replicas.voters.allSatisfy(isHeard) : replicas.voters.count(where: isHeard) >= replicas.quorum
    }

    /// Why the configuration may not change yet; nil if it may.
    private func rejectionOfAnyChange(noop: LogIndex) -> Rejection? {
        if self.settings.planted(.twoChangesAtOnce) { return nil }
        // An entry of the own term must be committed first: else two leaders' changes from one configuration may
        // have quorums that do not overlap (Ongaro, raft-dev 2015, "bug in single-server membership changes").
        guard self.commit >= noop else { return .notReady }
        return self.history.latest.index <= self.commit ? nil : .changePending
    }

    private func rejection(of change: ReplicaChange) -> Rejection? {
        guard let leadership = self.leadership else { return .notLeader(self.leader) }
        if leadership.transfer != nil { return .transferring }
        if let rejection = self.rejectionOfAnyChange(noop: leadership.noop) { return rejection }
        switch change {
        case .addLearner: return nil
        case .promote(let learner):
            guard leadership.place(of: learner) != nil else { return .invalidChange }
            return self.hasCaughtUp(learner) ? nil : .behind
        case .remove(let replica):
            // A leader hands over before it goes (§4.2.2 allows more, and is seldom worth it).
            return replica == self.id ? .invalidChange : nil
        }
    }

    /// In force from here on (§4.1).
    mutating func adopt(_ entry: LogEntry) {
        guard entry.kind == .configuration, let replicas = ReplicaSet(payload: entry.payload) else { return }
        if self.settings.planted(.truncatedConfigurationKept), entry.index <= self.history.latest.index { return }
        self.history.append(replicas, at: entry.index)
    }

    /// Forgets the configurations of entries that were truncated.
    mutating func forgetConfigurations(from index: LogIndex) {
        if self.settings.planted(.truncatedConfigurationKept) { return }
        self.history.truncate(from: index)
    }

    /// The leader's view of its followers after a change: newcomers are probed, whoever goes is told why.
    private mutating func followReplicas(at now: Instant) {
        guard let leadership = self.leadership else { return }
        let before = self.history.previous?.replicas ?? .empty
        let wanted = self.replicas.all + before.all.filter { !self.replicas.contains($0) }
        self.leadership?.followers = wanted.filter { $0 != self.id }.sorted().map { id in
            leadership.followers.first { $0.id == id } ?? Progress(id, next: self.log.last.index, at: now)
        }
        self.chooseReserve()
    }

    /// Whoever goes is followed until it has applied the entry that removes it, or is silent: most are gone as soon as they hear
    /// that it is committed. One that was away asks by itself.
    mutating func forgetDeparted(at now: Instant) {
        let change = self.history.latest
        guard let count = self.leadership?.followers.count, change.index <= self.commit, count >= change.replicas.count
        else { return }
        self.leadership?.followers.removeAll {
            !change.replicas.contains($0.id) && ($0.applied >= change.index || !$0.isHeard(at: now, self.settings))
        }
    }

    mutating func reportRemoval(into effects: inout Effects) {
        guard let index = self.removal(of: self.id) else { return }
        self.leave(at: index, into: &effects)
    }

    /// An index up to which all is committed, if the set in force there is without a replica that would have been added by then: no
    /// later set has it. It was removed, or the entry that added it was replaced by another leader's.
    func removal(of id: ReplicaID) -> LogIndex? {
        let committed = self.history.version(at: self.commit)
        // A newcomer knows no set before it has heard of the first change.
        let isKnown = committed.index <= self.commit && !committed.replicas.voters.isEmpty
        return isKnown && id.addedAt <= self.commit && !committed.replicas.contains(id) ? self.commit : nil
    }

    /// Told by the log, or by another replica: to one that was away when it was removed nobody sends the log any more.
    mutating func leave(at index: LogIndex, into effects: inout Effects) {
        guard !self.hasReportedRemoval, index >= self.id.addedAt else { return }
        self.hasReportedRemoval = true
        effects.list.append(.removed)
    }

    // MARK: Handing over

    /// Leadership transfer (§3.10).
    mutating func transfer(_ id: RequestID, to target: ReplicaID?, at now: Instant, into effects: inout Effects) {
        guard let leadership = self.leadership else { return effects.reject(id, .notLeader(self.leader)) }
        guard leadership.transfer == nil else { return effects.reject(id, .transferring) }
        let able = leadership.followers.filter { self.replicas.isVoter($0.id) && !$0.isShort }
        // One that is gone may hold as much as the others and would never take over. Who sleeps is heard, or it is woken.
        let limit = self.settings.electionTimeout.upperBound * self.slowness
        let heard = able.filter { $0.asleepSince != nil || now < $0.heardAt + limit }
        let sure = heard.filter { !$0.isDoubted }
        let chosen =
            target.map { target in sure.first { $0.id == target } } ?? self.heir(among: sure.isEmpty ? heard : sure)
        guard let chosen else { return effects.reject(id, .invalidChange) }
        if case .snapshot = chosen.mode { return effects.reject(id, .behind) }
        self.rouse(at: now)
        self.leadership?.transfer = Leadership.Transfer(
            request: id, target: chosen.id, deadline: now + self.settings.electionTimeout.upperBound * self.slowness)
    }

    /// Any of those that hold all that is committed, so that not one node gets everything of one that goes; or whoever holds
    /// most.
    private mutating func heir(among heard: [Progress]) -> Progress? {
        let able = heard.filter { $0.match >= self.commit }
        guard able.count > 1 else { return heard.max { $0.match < $1.match } }
        return able[Int(self.random.next(upperBound: UInt64(able.count)))]
    }

    /// Nothing is proposed until a transfer has ended, and one that is gone would end it only by its deadline. If it has the order
    /// already, it may still take over.
    mutating func giveUpTransfer(to node: NodeID, at now: Instant, into effects: inout Effects) {
        guard let transfer = self.leadership?.transfer, transfer.target.node == node else { return }
        guard !transfer.isOrdered else {
            self.leadership?.transfer?.deadline = min(
                transfer.deadline, now + self.settings.tickInterval * self.slowness)
            return
        }
        self.leadership?.transfer = nil
        effects.reject(transfer.request, .timedOut)
    }

    /// As soon as the other has everything, it is told to campaign. From that order on there is no lease in this term:
    /// its voters will not wait for this leader's silence.
    mutating func advanceTransfer(at now: Instant, into effects: inout Effects) {
        guard let leadership = self.leadership, let transfer = leadership.transfer, !transfer.isOrdered else { return }
        guard let progress = leadership.followers.first(where: { $0.id == transfer.target }) else {
            self.leadership?.transfer = nil
            return effects.reject(transfer.request, .invalidChange)
        }
        guard progress.match == self.log.last.index, !progress.isShort else { return }
        self.leadership?.transfer?.isOrdered = true
        self.leadership?.isLeaseForfeited = true
        self.send(.timeoutNow, to: transfer.target, into: &effects)
    }
}
