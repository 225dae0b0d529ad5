internal import DequeModule
internal import MeshCore
internal import MeshPlacement
internal import MeshRaft

/// The lead: what it is told, and what becomes of what it wants.
extension GroupReplica {
    // MARK: Steps

    /// - Parameter agrees: ask what the voters' clocks say, which takes longer than the rest.
    func context(at moment: Moment, agrees: Bool = false) -> LeadContext {
        self.values.context(isServing: self.isServing, agreeing: agrees ? self.environment : nil, at: moment)
    }

    func stepLead(_ input: LeadInput<Lead.State.Outcome, Lead.Request>, at moment: Moment, into turn: inout Turn) {
        let isWake = if case .wake = input { true } else { false }
        let context = self.context(at: moment, agrees: isWake)
        self.values.step(input, in: context, into: &self.leadEffects)
        self.takeOutputs(into: &turn)
        if !self.proposals.isEmpty || self.values.hasGathered { self.needsFlush = true }
    }

    /// What the lead wants of the disk and of others; what it wants of Raft waits for the end of the turn.
    func takeOutputs(into turn: inout Turn) {
        guard !self.leadEffects.isEmpty else { return }
        // Moved, not copied.
        self.leadEffects.outputs.reverse()
        while let output = self.leadEffects.outputs.popLast() { turn.outputs.append((self.group, output)) }
        for read in self.leadEffects.reads {
            self.read(read.reads, for: .lead(read.id), isOfDisk: read.isOfDisk, into: &turn)
        }
        for proposal in self.leadEffects.proposals {
            self.proposals.append(.init(id: Self.number(proposal.id, .proposal), payload: proposal.payload))
        }
        for id in self.leadEffects.confirmations {
            self.inputs.append(.read(Self.number(id, .confirmation)))
            // If Raft is not being stepped, the end of the turn has to: a group at rest would not hear of it.
            if !self.isStepping { self.needsFlush = true }
        }
        self.leadEffects.clear()
    }

    /// The end of a turn: everything that was proposed in it becomes one write.
    func flush(at moment: Moment, into turn: inout Turn) {
        self.needsFlush = false
        self.isGathering = false
        self.values.flush(in: self.context(at: moment), into: &self.leadEffects)
        self.takeOutputs(into: &turn)
        if !self.proposals.isEmpty {
            self.inputs.append(.propose(self.proposals))
            self.proposals = []
        }
        self.drain(at: moment, into: &turn)
    }

    // MARK: Requests

    /// The maximum number of requests that wait for the leader to become ready. Further requests are rejected.
    private static var earlyMax: Int { 1_024 }

    /// One that was just elected serves as soon as its no-op is applied: who was sent away would be back later than that.
    func receive(_ request: Lead.Request, at moment: Moment, into turn: inout Turn) {
        if self.raft.role == .leader, !self.isServing, self.early.count < Self.earlyMax,
            !self.environment.settings.raft.buggify.forces(.earlyRequestSentAway, at: moment.now)
        {
            self.early.append(request)
        } else {
            self.stepLead(.request(request), at: moment, into: &turn)
        }
    }

    /// It serves now; or it leads no longer, and whoever waits is told where to go.
    func takeEarly(at moment: Moment, into turn: inout Turn) {
        while let request = self.early.popFirst() { self.stepLead(.request(request), at: moment, into: &turn) }
    }

    func stopServing(at moment: Moment, into turn: inout Turn) {
        guard self.isServing else { return }
        self.isServing = false
        self.stepLead(.resigned, at: moment, into: &turn)
    }

    // MARK: Proposals

    static func number(_ id: UInt64, _ requester: Requester) -> Raft.RequestID { id << 2 | requester.rawValue }

    func accepted(_ id: Raft.RequestID, at position: LogPosition, moment: Moment, into turn: inout Turn) {
        switch Requester(rawValue: id & 3) {
        case .proposal:
            // The log was cut here before this could be appended: what stood there is gone for good.
            while let last = self.proposed.last, last.position.index >= position.index {
                self.proposed.removeLast()
                self.stepLead(.unresolved(last.id, isLost: true), at: moment, into: &turn)
            }
            self.proposed.append(Proposed(position: position, id: id >> 2))
            self.stepLead(.accepted(id >> 2, position), at: moment, into: &turn)
        case .command: self.commandDone(id, into: &turn)
        case .confirmation, .plan, nil: break
        }
    }

    func rejected(_ id: Raft.RequestID, _ reason: Raft.Rejection, at moment: Moment, into turn: inout Turn) {
        switch Requester(rawValue: id & 3) {
        case .proposal, .confirmation:
            self.environment.counters.rejected(reason)
            self.stepLead(.refused(id >> 2, reason), at: moment, into: &turn)
        case .command:
            self.commands.remove(id >> 2)
            turn.results.append((id >> 2, .rejected(reason)))
        case .plan, nil: break
        }
    }

    /// The own proposal that this entry was, if it was one.
    func proposal(at position: LogPosition, at moment: Moment, into turn: inout Turn) -> UInt64? {
        while let first = self.proposed.first, first.position.index <= position.index {
            self.proposed.removeFirst()
            if first.position == position { return first.id }
            self.stepLead(.unresolved(first.id, isLost: true), at: moment, into: &turn)
        }
        return nil
    }

    /// Nobody here will know what became of them.
    func giveUpProposals(at moment: Moment, into turn: inout Turn) {
        while let first = self.proposed.popFirst() {
            self.stepLead(.unresolved(first.id, isLost: false), at: moment, into: &turn)
        }
    }

    // MARK: Commands and plans

    /// Who sleeps is heard through its node's heartbeats, or is woken.
    func isHeard(_ follower: FollowerStatus, at now: Instant) -> Bool {
        follower.isAsleep || now < follower.heardAt + self.environment.settings.reachableWithin
    }

    func perform(_ command: GroupCommand, id: UInt64, at moment: Moment, into turn: inout Turn) {
        self.commands.insert(id)
        let number = Self.number(id, .command)
        switch command {
        case .create:
            self.commands.remove(id)
            turn.results.append((id, .exists))
        case .change(let change): self.step(.change(number, change), at: moment, into: &turn)
        case .transfer(let target): self.step(.transfer(number, to: target), at: moment, into: &turn)
        case .confirm: self.step(.read(number), at: moment, into: &turn)
        }
    }

    func commandDone(_ id: Raft.RequestID, into turn: inout Turn) {
        guard Requester(rawValue: id & 3) == .command, self.commands.remove(id >> 2) != nil else { return }
        turn.results.append((id >> 2, .done))
    }

    /// Brings the replicas to where they are wanted, one step per visit.
    func plan(at moment: Moment, into turn: inout Turn) {
        guard self.raft.role == .leader, !self.wanted.isEmpty else {
            self.planAt = .distantFuture
            return
        }
        let interval = self.environment.settings.planInterval
        self.planDelay = min(self.planDelay * 2, interval)
        self.planAt = moment.now + self.planDelay
        guard self.isServing else { return }
        // One that was removed is followed for a while, and its silence says nothing of the node's next replica.
        let heard = self.raft.followers.filter { self.raft.replicas.contains($0.id) }
        let isReachable = { (node: NodeID) in
            heard.first { $0.id.node == node }.map { self.isHeard($0, at: moment.now) } ?? true
        }
        let step = ReplicaPlan.next(
            in: self.raft.replicas, ledBy: self.raft.id, wanted: self.wanted, isReachable: isReachable,
            hasCaughtUp: { self.raft.hasCaughtUp($0) })
        switch step {
        case .change(let change):
            // A small group gets a missing replica in milliseconds. A change that is asked for again waits longer each
            // time. Moves keep the normal pace, which limits how many groups are awake at once.
            let copies = self.raft.replicas.voters.count { isReachable($0.node) }
            if change != self.plannedChange, copies < self.wanted.count {
                self.plannedChange = change
                self.planDelay = interval / 16
                self.planAt = moment.now + self.planDelay
            }
            self.step(.change(Self.number(0, .plan), change), at: moment, into: &turn)
        case .transfer where self.lead.wouldLoseWork(over: self.state, at: moment.wall): break
        case .transfer(let target): self.step(.transfer(Self.number(0, .plan), to: target), at: moment, into: &turn)
        case nil
        where Set(self.raft.replicas.voters.map(\.node)) == Set(self.wanted)
            && self.raft.replicas.learners.isEmpty:
            // As wanted; a change of leader or of requests looks again.
            self.planAt = .distantFuture
        case nil: break
        }
    }
}
