public import MeshCore

/// Reads without an entry in the log (§6.4), by the leader's lease (§6.4.1) or a round of its own.
extension Raft {
    /// When the latest message that a quorum has acknowledged was sent; nil if this is no leader or nobody answered.
    func quorumRenewal(at now: Instant) -> Instant? {
        guard let followers = self.leadership?.followers else { return nil }
        let own = self.id
        let renewal = self.replicas.reachedByQuorum { id in
            if id == own { return now }
            return followers.place(of: id).flatMap { followers[$0].renewedAt } ?? Instant(nanoseconds: 0)
        }
        return renewal.flatMap { $0.nanoseconds > 0 ? $0 : nil }
    }

    /// Until then no other leader can have been elected, and this one knows all that is committed: reads and effects
    /// outside of the mesh need no further word from anybody.
    public func leaseEnd(at now: Instant) -> Instant? {
        guard var isReady = self.leadership?.isReady else { return nil }
        var isForfeited = self.leadership?.isLeaseForfeited == true
        if self.settings.planted(.servesBeforeNoop) { isReady = true }
        if self.settings.planted(.leaseKeptAfterTransfer) { isForfeited = false }
        guard isReady, !isForfeited else { return nil }
        guard let renewal = self.quorumRenewal(at: now) else { return nil }
        let end = renewal + self.settings.lease
        return now < end ? end : nil
    }

    /// For who relies on the lease; checks see it also when `Buggify` hides it.
    public func usableLeaseEnd(at now: Instant) -> Instant? {
        self.settings.buggify.forces(.leaseLapsed, at: now) ? nil : self.leaseEnd(at: now)
    }

    mutating func read(_ id: RequestID, at now: Instant, into effects: inout Effects) {
        guard let leadership = self.leadership else { return effects.reject(id, .notLeader(self.leader)) }
        guard leadership.reads.count < self.settings.readsMax else { return effects.reject(id, .overloaded) }
        let hasLease = self.usableLeaseEnd(at: now) != nil
        // Before the own no-op is applied, the commit index may lag behind what an earlier leader told its clients.
        var index = max(self.commit, leadership.noop)
        if self.settings.planted(.servesBeforeNoop) { index = self.commit }
        self.leadership?.reads.append(
            Leadership.Read(id: id, index: index, arrived: now, isConfirmed: hasLease))
        if !hasLease {
            self.leadership?.needsRound = true
            self.rouse(at: now)
        }
    }

    /// In order of arrival: confirmed by the lease or by a round begun after they came, and the state is new enough.
    mutating func serveReads(at now: Instant, into effects: inout Effects) {
        guard let reads = self.leadership?.reads, !reads.isEmpty else { return }
        let renewal = self.quorumRenewal(at: now) ?? Instant(nanoseconds: 0)
        var waiting: [Leadership.Read] = []
        for var read in reads {
            read.isConfirmed = read.isConfirmed || read.arrived <= renewal
            if read.isConfirmed, self.applied >= read.index {
                effects.list.append(.readReady(read.id))
            } else {
                waiting.append(read)
            }
        }
        self.leadership?.reads = waiting
    }

    /// A follower has acknowledged a message of this term that was sent at `stamp`.
    mutating func renewed(_ place: Int, stamp: Instant, at now: Instant) {
        self.leadership?.followers[place].heardAt = now
        var sent = min(stamp, now)
        if self.settings.planted(.leaseFromReceipt) { sent = now }
        let before = self.leadership?.followers[place].renewedAt ?? Instant(nanoseconds: 0)
        self.leadership?.followers[place].renewedAt = max(before, sent)
    }
}
