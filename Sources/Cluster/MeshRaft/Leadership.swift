internal import MeshCore

/// What only a leader has (Figure 3.1, "volatile state on leaders").
struct Leadership: Sendable {
    struct Read: Sendable {
        var id: Raft.RequestID
        /// The state must hold this before the read is served.
        var index: LogIndex
        var arrived: Instant
        var isConfirmed: Bool
    }

    struct Transfer: Sendable {
        var request: Raft.RequestID
        var target: ReplicaID
        var deadline: Instant
        /// The order to take over was sent.
        var isOrdered = false
    }

    /// Entries wait for the followers in reserve.
    struct ReserveWait: Sendable {
        var until: Instant
        /// An entry that is not committed, and when the reserve is asked if it still is not.
        var hedge: (index: LogIndex, at: Instant)?

        var due: Instant { min(self.until, self.hedge?.at ?? .distantFuture) }
    }

    /// The progress of every other replica in the latest configuration, in ascending order of id.
    /// Replicas that this configuration removes are included until they learn of their removal.
    var followers: [Progress]
    /// The index of the no-op that began this reign.
    let noop: LogIndex
    var isReady = false
    var reads: [Read] = []
    /// A round must begin for reads that came without a lease.
    var needsRound = false
    var transfer: Transfer?
    /// The order to take over was given: the new leader does not wait for this lease, so there is none in this term.
    var isLeaseForfeited = false
    var uncommittedBytes = 0
    /// No snapshot of this reign was sent beyond this offset, so nobody can acknowledge more. Not a transfer's own, for a follower
    /// keeps what it got of one that was given up.
    var snapshotSent: UInt64 = 0
    var tickAt: Instant
    var reserveWait: ReserveWait?
    /// An entry was late without the reserve: until then everybody gets everything at once, and for so long the next time.
    var hurriesUntil = Instant(nanoseconds: 0)
    var hurry: Duration
    /// That entry, until it is committed.
    var late: LogIndex?
    /// Without followers there is nobody who could say that he sleeps.
    var isResting = false
    /// When the group last had something to do.
    var busyAt: Instant
    let since: Instant

    func place(of id: ReplicaID) -> Int? { self.followers.place(of: id) }

    /// Nothing is left to say to anybody, or nobody is there and nothing happens.
    var isAsleep: Bool {
        self.followers.isEmpty ? self.isResting : self.followers.allSatisfy { $0.asleepSince != nil }
    }
}

/// How far a follower is, as its leader knows.
struct Progress: Sendable {
    enum Mode: Sendable {
        /// Where the logs agree is not known: one append at a time.
        case probe
        /// Appends follow each other without waiting (§10.2.1, pipelining).
        case replicate
        case snapshot(SnapshotTransfer)
    }

    struct InFlight: Sendable {
        var last: LogIndex
        var bytes: Int
    }

    let id: ReplicaID
    var mode = Mode.probe
    /// The follower's log is durable and like the own up to here.
    var match: LogIndex = 0
    var next: LogIndex
    /// Appends sent and not answered, oldest first.
    var inFlight: [InFlight] = []
    var inFlightBytes = 0
    var isProbing = false
    var isLoading = false
    /// When entries, a probe or a chunk were sent last: what is not answered is sent again.
    var sentAt: Instant
    var confirmedAt: Instant
    /// When the latest message that it acknowledged was sent. Leases count from here.
    var renewedAt: Instant?
    var heardAt: Instant
    /// How long its latest answer to an append took.
    var roundTrip = Duration.zero
    var applied: LogIndex = 0
    var commitSent: LogIndex = 0
    var isShort = false
    /// Its node was silent: it may have started anew, from a disk that holds less.
    var isDoubted = false
    var asleepSince: Instant?
    /// A quorum can do without it.
    var isReserve = false

    init(_ id: ReplicaID, next: LogIndex, at now: Instant) {
        self.id = id
        self.next = next
        self.sentAt = now
        self.confirmedAt = now
        self.heardAt = now
    }

    func hasRoom(_ settings: RaftSettings) -> Bool {
        switch self.mode {
        case .probe: !self.isProbing && !self.isLoading
        case .replicate:
            !self.isLoading && self.inFlight.count < settings.inFlightMessagesMax
                && self.inFlightBytes < settings.inFlightBytesMax
        case .snapshot: false
        }
    }

    func isHeard(at now: Instant, _ settings: RaftSettings) -> Bool {
        self.asleepSince != nil || now < self.heardAt + settings.goneAfter
    }

    mutating func probe(from next: LogIndex) {
        self.mode = .probe
        self.next = max(next, self.match + 1)
        self.inFlight = []
        self.inFlightBytes = 0
        self.isProbing = false
    }

    /// Returns whether that was news.
    mutating func acknowledged(_ index: LogIndex) -> Bool {
        while let first = self.inFlight.first, first.last <= index {
            self.inFlightBytes -= first.bytes
            self.inFlight.removeFirst()
        }
        guard index > self.match else { return false }
        self.match = index
        self.next = max(self.next, index + 1)
        return true
    }
}

extension [Progress] {
    /// By place, for a follower is more than one wants to copy.
    func place(of id: ReplicaID) -> Int? {
        for place in self.indices where self[place].id == id { return place }
        return nil
    }
}

extension Raft {
    /// Elected (§3.4): append a no-op, so that what earlier terms left is committed with it (§3.6.2, §6.4).
    mutating func becomeLeader(at now: Instant, into effects: inout Effects) {
        self.campaign = nil
        self.doubtfulCampaigns = 0
        self.role = .leader
        self.leader = self.id
        self.isAsleep = false
        let noop = self.log.last.index + 1
        self.leadership = Leadership(
            followers: self.replicas.all.filter { $0 != self.id }.sorted().map { Progress($0, next: noop, at: now) },
            noop: noop, tickAt: self.settings.tick(after: now), hurry: self.settings.hurry.lowerBound, busyAt: now,
            since: now)
        self.chooseReserve()
        self.leadership?.uncommittedBytes = self.log.byteCount(after: self.commit, through: self.log.last.index)
        effects.list.append(.changed(.leader, self.term, leader: self.id))
        self.append([LogEntry(index: noop, term: self.term, kind: .noop, payload: [])], into: &effects)
    }

    /// Appends to the own log; followers get it in the same step, before it is durable here (§10.2.1).
    mutating func append(_ entries: [LogEntry], into effects: inout Effects) {
        for entry in entries {
            self.log.append(entry)
            self.leadership?.uncommittedBytes += entry.byteCount
        }
        self.write(entries: entries, into: &effects)
        self.rouseFollowers()
    }

    // MARK: Looking after followers

    mutating func tickIfDue(at now: Instant, into effects: inout Effects) {
        guard let leadership = self.leadership, leadership.tickAt <= now, !leadership.isAsleep else { return }
        self.leadership?.tickAt = self.settings.tick(after: now)
        guard self.hasQuorumContact(at: now) else {
            return self.becomeFollower(in: self.term, of: nil, at: now, into: &effects)
        }
        if let transfer = leadership.transfer {
            if transfer.deadline <= now {
                self.leadership?.transfer = nil
                effects.reject(transfer.request, .timedOut)
            } else if transfer.isOrdered {
                // The order may have been lost, and nothing is proposed until it is carried out. Who did that is in a later term.
                self.send(.timeoutNow, to: transfer.target, into: &effects)
            }
        }
        if leadership.reads.contains(where: { !$0.isConfirmed }) { self.leadership?.needsRound = true }
        for place in leadership.followers.indices { self.lookAfter(place, at: now, into: &effects) }
        self.dropLog(heldByAll: self.heldByAll, into: &effects)
        self.offerSleep(at: now, into: &effects)
    }

    /// Check-quorum (§6.2): a leader that hears no quorum must not let its clients wait for it.
    private func hasQuorumContact(at now: Instant) -> Bool {
        let limit = self.settings.electionTimeout.upperBound * self.slowness
        let heardAt = { (id: ReplicaID) in
            id == self.id ? now : self.leadership?.followers.first { $0.id == id }?.heardAt ?? Instant(nanoseconds: 0)
        }
        let heard = self.partingVoters.map { $0.map(heardAt).min() } ?? self.replicas.reachedByQuorum(heardAt)
        return heard.map { now < $0 + limit } ?? true
    }

    /// Sends again what was not answered: streams end, and with them what was in them.
    private mutating func lookAfter(_ place: Int, at now: Instant, into effects: inout Effects) {
        guard let progress = self.leadership?.followers[place], progress.asleepSince == nil else { return }
        if self.owesCommit(to: progress) { return self.confirm(place, at: now, into: &effects) }
        // Repeating what only waits in a queue would make that queue longer.
        let wait = min(progress.roundTrip * 2, self.settings.resendAfterMax)
        let resendAfter = max(self.settings.resendAfter * self.slowness, wait)
        if case .replicate = progress.mode, progress.inFlight.isEmpty,
            progress.applied < self.log.last.index || progress.isShort || progress.isDoubted,
            progress.confirmedAt + resendAfter <= now
        {
            return self.confirm(place, at: now, into: &effects)
        }
        guard progress.sentAt + resendAfter <= now else { return }
        switch progress.mode {
        case .probe: self.leadership?.followers[place].isProbing = false
        case .replicate where !progress.inFlight.isEmpty: self.resendEntries(to: place, at: now, into: &effects)
        case .replicate: break
        case .snapshot where !progress.isHeard(at: now, self.settings): self.endSnapshot(to: place, into: &effects)
        case .snapshot: self.resendChunk(to: place, at: now, into: &effects)
        }
    }
}
