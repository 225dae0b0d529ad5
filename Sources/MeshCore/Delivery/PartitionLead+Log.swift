internal import DequeModule

// From the lead to the log: what is gathered is proposed as one entry.
extension PartitionLead {
    mutating func gather(_ work: LeadWork) {
        self.gathered.append(work)
        self.gatheredBytes += work.byteCount
        self.deferredUntil = nil
    }

    /// An entry costs every replica a write and a sync, so a turn that nobody waits for shares the next one.
    mutating func gather(_ turn: PendingTurn, isDeferrable: Bool, at now: Instant) {
        let until = self.gathered.isEmpty ? now + self.limits.gatheringMax : self.deferredUntil
        self.gather(.turn(turn))
        guard isDeferrable else { return }
        self.deferredUntil = until
        self.tally.deferred += 1
    }

    public var hasGathered: Bool {
        guard self.listed.isEmpty else { return true }
        return !self.gathered.isEmpty && self.mayPropose
    }

    private var mayPropose: Bool {
        (self.pace.isDue(gathered: self.gathered.count) || self.gatheredBytes >= self.limits.entryBytesMax)
            && self.proposals.count < self.limits.entriesInFlightMax && self.deferredUntil == nil
    }

    /// When what is gathered has waited for more long enough; nil if it does not wait.
    var waitsUntil: Instant? {
        guard !self.gathered.isEmpty, !self.mayPropose, self.proposals.count < self.limits.entriesInFlightMax else {
            return nil
        }
        return self.deferredUntil ?? self.pace.waitsUntil
    }

    /// An entry is not on its way any more.
    mutating func takeProposal(_ number: UInt64, isApplied: Bool, at now: Instant) -> [LeadWork]? {
        guard let works = self.proposals.removeValue(forKey: number) else { return nil }
        self.pace.ended(
            number, with: works.count, of: works.count(where: \.isSent), isApplied: isApplied,
            isLast: self.proposals.isEmpty, gathered: self.gathered.count, at: now)
        return works
    }

    /// Ends a turn of the driver's loop.
    public mutating func flush(over state: PartitionState, in context: LeadContext, into effects: inout Effects) {
        guard self.isLeading else { return }
        self.gatherListed(over: state, at: context.now, into: &effects)
        if let until = self.refusedUntil, context.now < until { return }
        self.refusedUntil = nil
        while !self.gathered.isEmpty, self.mayPropose {
            guard self.proposeEntry(in: context, into: &effects) else { return }
        }
    }

    /// Returns whether an entry was proposed: what comes first may have to wait for the entry before.
    private mutating func proposeEntry(in context: LeadContext, into effects: inout Effects) -> Bool {
        let number = self.questions.number()
        var works: [LeadWork] = []
        let capacity = min(self.gatheredBytes, self.limits.entryBytesMax)
        let most = self.pace.share(gathered: self.gathered.count).upperBound
        var entry = CommandBatchEncoder(self.header(in: context), capacity: capacity)
        while let work = self.gathered.first, works.count < most {
            guard entry.byteCount + work.byteCount <= self.limits.entryBytesMax || works.isEmpty else { break }
            guard let (proposed, command) = self.command(of: work, in: number) else {
                guard self.isObsolete(work) else { break }
                self.gathered.removeFirst()
                self.gatheredBytes -= work.byteCount
                self.undo(work, nil, at: context.now, into: &effects)
                continue
            }
            self.gathered.removeFirst()
            self.gatheredBytes -= work.byteCount
            entry.append(command)
            works.append(proposed)
        }
        guard !works.isEmpty else { return false }
        self.propose(number, works, entry.finish(), in: context, into: &effects)
        return true
    }

    private func header(in context: LeadContext) -> CommandBatch {
        CommandBatch(
            incarnation: context.incarnation, elapsed: UInt32(clamping: self.elapsed(at: context.now)),
            wallClock: context.wall, commands: [])
    }

    /// Milliseconds since the last entry was proposed.
    private func elapsed(at now: Instant) -> Int64 { (now - self.proposedAt).nanoseconds / 1_000_000 }

    private mutating func propose(
        _ number: UInt64, _ works: [LeadWork], _ payload: [UInt8], in context: LeadContext,
        into effects: inout Effects
    ) {
        // What is cut off here counts for the next entry, so that log time does not fall behind.
        self.proposedAt = self.proposedAt + .milliseconds(self.elapsed(at: context.now))
        self.proposals[number] = works
        self.pace.proposed(number, with: works.count, at: context.now)
        effects.propose(number, payload)
    }

    /// Nobody has sent anything for a while, and there is something that waits for log time to pass.
    mutating func tickIfDue(over state: PartitionState, in context: LeadContext, into effects: inout Effects) {
        guard self.needsTick(state), self.proposals.isEmpty, self.gathered.isEmpty,
            context.now >= self.proposedAt + self.limits.tickInterval
        else { return }
        self.propose(self.questions.number(), [], self.header(in: context).encoded(), in: context, into: &effects)
    }

    func needsTick(_ state: PartitionState) -> Bool {
        state.sessionCount > 0 || state.totals.messages > 0 || state.totals.firstKeyPage < state.totals.nextKeyPage
    }

    // MARK: Commands

    /// The command of a work, and the work as it is remembered: a turn whose activation has ended leaves its message. Nil:
    /// it cannot be proposed in this entry, or not at all.
    private mutating func command(of work: LeadWork, in number: UInt64) -> (LeadWork, PartitionCommand)? {
        switch work {
        case .enqueue(let arrival, _):
            self.callers.mayTakeEffect(arrival.id)
            return (work, .enqueue(arrival.enqueue))
        case .turn(let turn): return self.command(of: turn, in: number)
        case .grant(let path, let grant): return (work, .grant(path, grant))
        case .failure(let failure, let message): return (work, .fail(self.command(of: failure, message)))
        case .release(let release): return (work, .release(release))
        case .delivery(let delivery, _): return (work, .deliver(delivery.delivery))
        case .acknowledge(let ack): return (work, .outboxAck(ack))
        case .session: return (work, .openSession)
        case .timer(let fired): return (work, .timerFired(fired))
        case .erasure(let turn): return (work, .turn(turn))
        case .deadLetters(let command, _): return (work, .deadLetters(command))
        }
    }

    private mutating func command(of pending: PendingTurn, in number: UInt64) -> (LeadWork, PartitionCommand)? {
        var turn = pending.turn
        guard let activation = self.activation(of: pending) else {
            // The turn builds on what will not be. Its message is as good as before.
            guard case .arrival(let arrival) = pending.source else { return nil }
            self.slots[turn.path]?.unapplied -= 1
            self.slots[turn.path]?.enqueuing += 1
            return (.enqueue(arrival, failure: nil), .enqueue(arrival.enqueue))
        }
        switch activation.standing {
        case .granted(let token), .proposed(let token): turn.fence = .token(token)
        case .riding(number): turn.fence = .thisEntry
        case .riding: return nil
        case .none:
            var head: MailboxOffset?
            if case .waiting(let message) = pending.source { head = message.offset }
            turn.fence = .granted(self.grantProposal(for: activation, head: head))
            self.slots[turn.path]?.activation?.standing = .riding(number)
        }
        var proposed = pending
        proposed.turn = turn
        guard case .arrival(let arrival) = pending.source else { return (.turn(proposed), .turn(turn)) }
        return (.turn(proposed), .enqueueAndTurn(arrival.enqueue, outcome: pending.recorded, turn))
    }

    func activation(of turn: PendingTurn) -> Activation? {
        guard let activation = self.slots[turn.turn.path]?.activation, activation.id == turn.activation else {
            return nil
        }
        return activation
    }

    private func isObsolete(_ work: LeadWork) -> Bool {
        if case .turn(let turn) = work { self.activation(of: turn) == nil } else { false }
    }

    /// The entry has its place in the own log. It may never be committed there, but if it is, these are the tokens of its
    /// grants; and if it is not, neither are the turns that name them.
    mutating func appended(_ number: UInt64, at position: LogPosition, in context: LeadContext) {
        let token = FencingToken(incarnation: context.incarnation, index: position.index)
        for case .turn(let turn) in self.proposals[number] ?? [] {
            guard self.activation(of: turn)?.standing == .riding(number) else { continue }
            self.slots[turn.turn.path]?.activation?.standing = .proposed(token)
            self.ring.add(turn.turn.path, class: 1)
        }
    }
}
