internal import MeshCore

/// What a candidate has heard.
struct Campaign: Sendable {
    /// The term campaigned for; the own one is below it during the pre-vote.
    var term: Term
    var isPreVote: Bool
    var isTransfer = false
    /// Answers to an earlier round are not counted.
    var round: UInt64
    /// Who granted, in any order.
    var granted: [ReplicaID] = []
    /// Who did not. Whoever only has lost something is asked again, and is not among them.
    var refused: [ReplicaID] = []
    /// When the last of them is free of what it promised a leader.
    var freeAt: Instant?
    /// So many refused that the next round need not wait for the end of this one.
    var isDoubtful = false
    /// Who said to be short, and in which life. This round was begun after it did.
    var short: (id: ReplicaID, life: UInt64)?
}

/// Leader election (§3.4) with pre-vote (§9.6), stickiness (§4.2.3, §6.4.1) and check-quorum (§6.2).
extension Raft {
    var isShort: Bool { self.shortfall != nil }

    /// A short replica may lack what only it and a dead one held; one whose log is being replaced could not append.
    var mayCampaign: Bool { self.isElectable && !self.isShort && !self.isReplacing }

    /// A voter removed by an entry that may not be committed can be the only one who holds that entry, and then nobody else
    /// can be elected. It does not count itself, and goes once the entry is committed (§4.2.2).
    private var isElectable: Bool {
        if self.replicas.isVoter(self.id) { return true }
        return self.history.latest.index > self.commit && self.history.previous?.replicas.isVoter(self.id) ?? false
    }

    mutating func resetElectionTimer(at now: Instant) {
        // Nobody to wait for: a lone voter only outlasts what it may have promised in its last life.
        if self.replicas.voters == [self.id], self.renewedAt == nil {
            self.electionAt = now + self.settings.stickiness
            self.electionSlowness = nil
            return
        }
        let range = self.settings.electionTimeout
        let width = UInt64((range.upperBound - range.lowerBound).nanoseconds)
        let extra = Duration.nanoseconds(Int64(self.random.next(upperBound: width + 1)))
        self.electionAt = now + (range.lowerBound + extra) * self.slowness
        self.electionSlowness = self.slowness
    }

    /// A node often learns that it is slow only when its timers fire late, before it has read what its leader sent.
    mutating func stretchElectionTimer() {
        guard let allowed = self.electionSlowness, allowed < self.slowness else { return }
        self.electionAt = self.electionAt + self.settings.electionTimeout.lowerBound * (self.slowness - allowed)
        self.electionSlowness = self.slowness
    }

    /// Until then this voter may have promised somebody not to elect another: for L after a heartbeat that it acknowledged, and
    /// for L after its start, since it may have done so in its last life.
    private func boundUntil(at now: Instant) -> Instant {
        if self.settings.planted(.noStickiness) { return now }
        let renewal = max(
            self.startedAt, self.renewedAt ?? self.startedAt, self.quorumRenewal(at: now) ?? self.startedAt)
        return renewal + self.settings.stickiness
    }

    func isSticky(at now: Instant) -> Bool { now < self.boundUntil(at: now) }

    /// How much later than others this voter campaigns: votes are split by those who do so at once. In each group another one is
    /// the first, so that those who lose a node share what it led.
    mutating func courtesy(_ spread: Duration) -> Duration {
        let rivals = self.replicas.voters.filter { $0 != self.lastLeader }
        guard let place = rivals.firstIndex(of: self.id) else { return spread * rivals.count }
        let extra = self.random.next(upperBound: UInt64(spread.nanoseconds) / 4 + 1)
        return spread * self.turn(of: place, among: rivals.count) + .nanoseconds(Int64(extra))
    }

    mutating func electionTimedOut(at now: Instant, into effects: inout Effects) {
        self.resetElectionTimer(at: now)
        guard self.mayCampaign else { return self.askWhetherRemoved(into: &effects) }
        // A candidate votes for itself, so its own promise binds it too.
        guard !self.isSticky(at: now) else { return }
        guard self.term < Self.termMax else { return }
        self.leader = nil
        self.role = .preCandidate
        self.campaign = Campaign(term: self.term + 1, isPreVote: true, round: self.random.next())
        effects.list.append(.changed(.preCandidate, self.term, leader: nil))
        self.campaign?.granted = [self.id]
        self.requestVotes(into: &effects)
        self.concludeCampaign(at: now, into: &effects)
    }

    /// Who cannot campaign and has heard nothing for so long may have been removed while it could not be reached, and then
    /// will hear nothing ever: it asks as for a pre-vote, which is answered with `removed` if it is so. And it gives nobody's
    /// name, or it would send everybody to the leader that it had then, for ever.
    private mutating func askWhetherRemoved(into effects: inout Effects) {
        let request = VoteRequest(
            isPreVote: true, isTransfer: false, term: min(self.term + 1, Self.termMax), last: self.log.last,
            round: self.random.next(), vouchedLife: 0)
        for replica in self.acquaintances { self.send(.voteRequest(request), to: replica, into: &effects) }
        guard self.leader != nil else { return }
        self.leader = nil
        effects.list.append(.changed(.follower, self.term, leader: nil))
    }

    /// A newcomer knows no voters, only who spoke to it.
    private var acquaintances: [ReplicaID] {
        let voters = self.replicas.voters.filter { $0 != self.id }
        return voters.isEmpty ? self.lastLeader.map { [$0] } ?? [] : voters
    }

    /// The leader's order to take over (§3.10): no pre-vote and no stickiness, for it has given up its lease.
    mutating func takeOver(at now: Instant, into effects: inout Effects) {
        guard self.mayCampaign, self.term < Self.termMax else { return }
        self.beginElection(isTransfer: true, short: nil, at: now, into: &effects)
    }

    private mutating func beginElection(
        isTransfer: Bool, short: (id: ReplicaID, life: UInt64)?, at now: Instant, into effects: inout Effects
    ) {
        self.term += 1
        self.vote = self.id
        self.leader = nil
        self.matched = 0
        self.role = .candidate
        self.writeState(into: &effects)
        self.campaign = Campaign(
            term: self.term, isPreVote: false, isTransfer: isTransfer, round: self.random.next(), short: short)
        effects.list.append(.changed(.candidate, self.term, leader: nil))
        self.resetElectionTimer(at: now)
        self.requestVotes(into: &effects)
        if self.settings.planted(.voteNotSynced) { self.countOwnVote(at: now, into: &effects) }
    }

    /// Whoever may hold what was committed with the help of a voter that has lost it. Two voters may have become three without
    /// this one: then the third is a learner here, or was never told of, and every quorum without this one has it.
    private var witnesses: [ReplicaID] {
        let known = self.replicas.voters.count == 2 ? self.replicas.all : self.replicas.voters
        // A removal that was not committed is none.
        guard self.history.latest.index > self.commit, let before = self.history.previous?.replicas else {
            return known
        }
        return known + before.voters.filter { !known.contains($0) }
    }

    private mutating func requestVotes(into effects: inout Effects) {
        guard let campaign = self.campaign else { return }
        let asked = campaign.isPreVote && campaign.short != nil ? self.witnesses : self.replicas.voters
        for voter in asked where voter != self.id {
            let vouched = !campaign.isPreVote && campaign.short?.id == voter ? campaign.short?.life : nil
            let request = VoteRequest(
                isPreVote: campaign.isPreVote, isTransfer: campaign.isTransfer, term: campaign.term,
                last: self.log.last, round: campaign.round, vouchedLife: vouched ?? 0)
            self.send(.voteRequest(request), to: voter, into: &effects)
        }
    }

    /// The own vote counts when it is durable, like any other.
    mutating func countOwnVote(at now: Instant, into effects: inout Effects) {
        guard self.role == .candidate, let campaign = self.campaign, !campaign.granted.contains(self.id) else { return }
        var isDurable = self.durableTerm == self.term
        if self.settings.planted(.voteNotSynced) { isDurable = true }
        guard isDurable else { return }
        self.campaign?.granted.append(self.id)
        self.concludeCampaign(at: now, into: &effects)
    }

    // MARK: Answering

    mutating func receive(
        _ request: VoteRequest, from candidate: ReplicaID, at now: Instant, into effects: inout Effects
    ) {
        // While it may be bound by a lease, a voter does not even learn of the new term (§4.2.3).
        let boundFor = self.boundUntil(at: now) - now
        if !request.isTransfer, boundFor > .zero {
            if request.isPreVote { self.answer(request, of: candidate, isGranted: false, boundFor, into: &effects) }
            return
        }
        if !request.isPreVote, request.term > self.term {
            self.becomeFollower(in: request.term, of: nil, at: now, into: &effects)
        }
        let isGranted =
            self.mayGrant(request)
            && (request.isPreVote
                ? request.term > self.term
                : request.term == self.term && self.role == .follower && (self.vote == nil || self.vote == candidate))
        guard isGranted, !request.isPreVote else {
            return self.answer(request, of: candidate, isGranted: isGranted, into: &effects)
        }
        if self.vote != candidate {
            self.vote = candidate
            self.writeState(into: &effects)
        }
        self.resetElectionTimer(at: now)
        self.answer(request, of: candidate, isGranted: true, into: &effects)
    }

    /// Whether this replica answers candidates as one that has lost entries.
    private var votesAsShort: Bool {
        if self.settings.planted(.shortReplicaVotes) { return false }
        return self.isShort
    }

    /// The candidate's log is at least as up to date as the own (§3.6.1), and the own says all it ever said.
    private func mayGrant(_ request: VoteRequest) -> Bool {
        // What was committed with the help of this one the others have, and the candidate has heard them all.
        if self.votesAsShort { return request.vouchedLife == self.life }
        // Nothing was committed with the help of a learner, however much it has.
        return request.last >= self.log.last || (request.isPreVote && self.replicas.learners.contains(self.id))
    }

    private mutating func answer(
        _ request: VoteRequest, of candidate: ReplicaID, isGranted: Bool, _ boundFor: Duration = .zero,
        into effects: inout Effects
    ) {
        let response = VoteResponse(
            isPreVote: request.isPreVote, isGranted: isGranted, term: request.term, round: request.round,
            shortLife: self.votesAsShort ? self.life : 0, boundFor: boundFor)
        self.send(
            .voteResponse(response), to: candidate, after: isGranted && !request.isPreVote ? self.stateWrite : 0,
            into: &effects)
    }

    // MARK: Counting

    mutating func receive(
        _ response: VoteResponse, from voter: ReplicaID, at now: Instant, into effects: inout Effects
    ) {
        guard let campaign = self.campaign, campaign.round == response.round, campaign.term == response.term,
            campaign.isPreVote == response.isPreVote
        else { return }
        guard let voter = self.counted(voter), !campaign.granted.contains(voter) else { return }
        if response.isGranted {
            self.campaign?.granted.append(voter)
        } else if response.shortLife == 0, !campaign.refused.contains(voter), self.replicas.isVoter(voter) {
            self.campaign?.refused.append(voter)
            let freeAt = now + min(response.boundFor, self.settings.stickiness)
            self.campaign?.freeAt = max(freeAt, campaign.freeAt ?? now)
        }
        if response.shortLife != 0, campaign.isPreVote, campaign.short == nil {
            // What others said before this moment proves nothing about what this voter has lost: ask everybody again.
            self.campaign?.short = (voter, response.shortLife)
            self.campaign?.granted = [self.id]
            self.campaign?.refused = []
            self.campaign?.round = self.random.next()
            return self.requestVotes(into: &effects)
        }
        self.concludeCampaign(at: now, into: &effects)
    }

    /// The replica of the configuration that this answer comes from, if it was asked.
    private func counted(_ voter: ReplicaID) -> ReplicaID? {
        if self.settings.planted(.replicaIsNode) { return self.replicas.voters.first { $0.node == voter.node } }
        let isAsked = self.replicas.isVoter(voter) || self.campaign?.short != nil && self.witnesses.contains(voter)
        return isAsked ? voter : nil
    }

    private mutating func concludeCampaign(at now: Instant, into effects: inout Effects) {
        guard let campaign = self.campaign else { return }
        let voters = self.replicas.voters
        var granted = voters.count { campaign.granted.contains($0) }
        var short: (id: ReplicaID, life: UInt64)?
        if campaign.isPreVote, let asked = campaign.short, granted < self.replicas.quorum {
            // A short voter is worth a vote if everybody else was heard, sound and not ahead.
            guard self.witnesses.allSatisfy({ $0 == asked.id || campaign.granted.contains($0) }) else { return }
            granted += 1
            short = asked
        }
        guard granted >= self.replicas.quorum else { return self.noteRefusal(at: now) }
        if campaign.isPreVote {
            self.beginElection(isTransfer: false, short: short, at: now, into: &effects)
        } else {
            self.becomeLeader(at: now, into: &effects)
        }
    }

    /// A round that can only be won with everybody who has not answered yet, of whom one is probably the leader that is gone, is
    /// repeated soon: two that asked for the same votes would otherwise both be silent for an election timeout. But not
    /// before a winner could be heard of, later each time, since whoever refuses may hear a leader that this replica does not,
    /// and not before those who refuse are free.
    private mutating func noteRefusal(at now: Instant) {
        guard let campaign = self.campaign, !campaign.isDoubtful, let freeAt = campaign.freeAt,
            self.replicas.voters.count - campaign.refused.count <= self.replicas.quorum
        else { return }
        self.campaign?.isDoubtful = true
        let spread = self.settings.hintSpread * (1 << min(self.doubtfulCampaigns, 4))
        self.doubtfulCampaigns += 1
        self.electionAt = min(self.electionAt, max(now + spread / 2, freeAt) + self.courtesy(spread))
    }
}
