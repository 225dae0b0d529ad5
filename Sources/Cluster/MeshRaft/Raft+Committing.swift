internal import MeshCore

/// Commitment and application (§3.6, Figure 3.1).
extension Raft {
    /// What each replica holds durably, as far as known; a short one's acknowledgements do not count. A function of its own, for
    /// one of `self` would copy it with every step.
    private var match: (ReplicaID) -> LogIndex {
        let (own, followers) = (self.id, self.leadership?.followers ?? [])
        var held = self.log.durable
        if self.settings.planted(.acknowledgedBeforeSync) { held = self.log.last.index }
        return { [held] id in
            if id == own { return held }
            guard let place = followers.place(of: id), !followers[place].isShort else { return 0 }
            return followers[place].match
        }
    }

    mutating func advanceCommit() {
        // Asked with every step: mostly nothing is under way.
        guard self.leadership != nil, self.commit < self.log.last.index else { return }
        let match = self.match
        guard var index = self.replicas.reachedByQuorum(match) else { return }
        index = self.limited(index, match)
        guard index > self.commit else { return }
        // Only entries of the own term are committed by counting; with them, all before (§3.6.2, Figure 3.7).
        var isOfOwnTerm = self.log.term(at: index) == self.term
        if self.settings.planted(.oldTermCommittedByCounting) { isOfOwnTerm = true }
        guard isOfOwnTerm else { return }
        assert(
            self.replicas.voters.count { match($0) >= index } >= self.replicas.quorum,
            "no majority has entry \(index), which is being committed: \(self)")
        self.leadership?.uncommittedBytes -= self.log.byteCount(after: self.commit, through: index)
        self.commit = index
    }

    /// The two voters of which this leader removes one. Both must hold that before it is committed. If the one that goes is not
    /// heard any more, the other leads no longer, is elected alone, and goes on: it has everything.
    var partingVoters: [ReplicaID]? {
        let change = self.history.latest
        guard change.index > self.commit, change.replicas.voters.count == 1,
            let before = self.history.previous?.replicas, before.voters.count == 2,
            self.log.term(at: change.index) == self.term
        else { return nil }
        return before.voters
    }

    /// Caps the commit index while a change from a two-voter configuration is uncommitted.
    /// Either voter may become the only surviving holder of the committed entries, so neither is left out of the quorum
    /// while the other has not received the change.
    private func limited(_ index: LogIndex, _ match: (ReplicaID) -> LogIndex) -> LogIndex {
        let change = self.history.latest
        guard change.index > self.commit, let before = self.history.previous?.replicas, before.voters.count == 2 else {
            return index
        }
        let both = before.voters.map(match).min() ?? 0
        if self.partingVoters != nil { return both >= change.index ? index : min(index, change.index - 1) }
        // A third voter counts from the entry on that makes it one: without that it knows of itself as a learner.
        return change.replicas.voters.count > 2 && index < change.index ? min(index, both) : index
    }

    // MARK: Applying

    /// One batch at a time, so that what waits for the state machine is bounded.
    mutating func handOutCommitted(into effects: inout Effects) {
        guard self.commit > self.handedOut, self.applied == self.handedOut, !self.isLoadingToApply, !self.isReplacing,
            !self.mayApplyLater
        else { return }
        let entries = self.log.entries(
            from: self.handedOut + 1, through: self.commit, bytesMax: self.settings.applyBytesMax, countMax: 4_096)
        if let entries {
            self.handOut(entries, into: &effects)
        } else {
            self.isLoadingToApply = true
            effects.list.append(
                .load(
                    LoadRequest(
                        purpose: .apply, first: self.handedOut + 1, last: self.commit,
                        bytesMax: self.settings.applyBytesMax)))
        }
    }

    /// Nobody waits for a follower to apply, and a few entries cost it little more than one. After the last one the leader tells,
    /// by an append without entries, what is committed.
    private var mayApplyLater: Bool {
        self.isFed && self.leadership == nil && self.leader != nil
            && self.commit - self.handedOut < self.settings.applyEntriesMin
            && self.log.byteCount(after: self.handedOut, through: self.commit) < self.settings.applyBytesMin
    }

    mutating func handOut(_ entries: [LogEntry], into effects: inout Effects) {
        guard let last = entries.last else { return }
        self.handedOut = last.index
        effects.list.append(.apply(entries))
    }

    mutating func applied(through index: LogIndex) {
        guard index <= self.handedOut else { return }
        self.applied = max(self.applied, index)
        if self.leadership != nil { self.log.forgetPayloads(through: min(self.applied, self.heldByAll)) }
    }

    /// From here on the leader may serve (§6.4, step 1).
    mutating func reportReadiness(into effects: inout Effects) {
        guard self.leadership?.isReady == false, self.applied >= self.leadership?.noop ?? .max else { return }
        self.leadership?.isReady = true
        effects.list.append(.ready(self.term))
    }

    // MARK: Dropping

    /// What every voter holds, and every learner that has begun to: nobody will ask for it again.
    var heldByAll: LogIndex {
        guard let leadership = self.leadership else { return 0 }
        return leadership.followers.reduce(self.log.durable) { held, progress in
            self.replicas.isVoter(progress.id) || progress.match > 0 ? min(held, progress.match) : held
        }
    }

    /// Only applied entries go, once every replica holds them or the log is too long. Those after a snapshot that is being
    /// sent (§5.1) stay, but not until there is no room for more: then a slow follower begins anew.
    mutating func dropLog(heldByAll: LogIndex, into effects: inout Effects) {
        var limit = min(self.applied, self.log.durable)
        self.log.forgetPayloads(through: min(limit, heldByAll))
        if self.log.bytes <= self.settings.logBytesMax { limit = min(limit, heldByAll) }
        for progress in self.leadership?.followers ?? [] where self.log.bytes <= self.settings.logBytesLimit / 2 {
            if case .snapshot(let transfer) = progress.mode, let position = transfer.position {
                limit = min(limit, position.index)
            }
        }
        if self.isWorthDropping(through: limit) { self.drop(through: limit, into: &effects) }
    }

    /// Every replica has applied the whole log, and no further entry may come to make a drop worthwhile.
    mutating func dropIdleLog(into effects: inout Effects) {
        let limit = min(self.applied, self.log.durable)
        guard self.log.bytes >= self.settings.idleLogBytesMax, limit > self.log.base.index, !self.isReplacing else {
            return
        }
        self.drop(through: limit, into: &effects)
    }

    /// A follower that lacks these entries gets a snapshot. Those after a snapshot that is being sent stay.
    mutating func purge(through index: LogIndex, into effects: inout Effects) {
        var limit = min(index, self.applied, self.log.durable)
        for progress in self.leadership?.followers ?? [] {
            if case .snapshot(let transfer) = progress.mode { limit = min(limit, transfer.position?.index ?? 0) }
        }
        if limit > self.log.base.index, !self.isReplacing { self.drop(through: limit, into: &effects) }
    }

    private mutating func drop(through index: LogIndex, into effects: inout Effects) {
        self.log.drop(through: index)
        self.history.drop(through: index)
        effects.list.append(.dropLog(through: index))
    }

    /// A drop costs the disk the same however little goes.
    private func isWorthDropping(through index: LogIndex) -> Bool {
        let (base, settings) = (self.log.base.index, self.settings)
        guard index < base + settings.dropEntriesMin else { return true }
        return self.log.bytes >= settings.dropBytesMin
            && self.log.byteCount(after: base, through: index) >= settings.dropBytesMin
    }
}
