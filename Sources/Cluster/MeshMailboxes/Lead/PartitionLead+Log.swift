internal import MeshCore
public import MeshRaft

// From the lead to the log: the gathered commands are proposed as one entry.
extension PartitionLead {
    public var hasGathered: Bool { !self.listed.isEmpty || self.entries.isDue }

    /// Ends a turn of the driver's loop.
    public mutating func flush(over state: PartitionState, in context: LeadContext, into effects: inout Effects) {
        guard self.isLeading else { return }
        self.gatherListed(over: state, at: context.now, into: &effects)
        guard self.entries.resume(at: context.now) else { return }
        while self.entries.isDue {
            guard self.proposeEntry(in: context, into: &effects) else { return }
        }
    }

    /// Returns whether an entry was proposed: what comes first may have to wait for the entry before.
    private mutating func proposeEntry(in context: LeadContext, into effects: inout Effects) -> Bool {
        let number = self.questions.number()
        var works: [LeadWork] = []
        let capacity = min(self.entries.gatheredBytes, self.limits.entryBytesMax)
        let most = self.entries.share
        var entry = CommandBatchEncoder(self.header(in: context), capacity: capacity)
        while let work = self.entries.first, works.count < most {
            guard entry.byteCount + work.byteCount <= self.limits.entryBytesMax || works.isEmpty else { break }
            guard let (proposed, command) = self.command(of: work, in: number) else {
                guard self.isObsolete(work) else { break }
                self.entries.removeFirst()
                self.undo(work, nil, at: context.now, into: &effects)
                continue
            }
            self.entries.removeFirst()
            entry.append(command)
            works.append(proposed)
        }
        guard !works.isEmpty else { return false }
        self.entries.proposed(works, as: number, at: context.now)
        effects.propose(number, entry.finish())
        return true
    }

    private func header(in context: LeadContext) -> CommandBatch {
        CommandBatch(
            incarnation: context.incarnation, elapsed: UInt32(clamping: self.entries.elapsed(at: context.now)),
            wallClock: context.wall, commands: [])
    }

    /// Proposes an empty entry in an idle partition, so that keys, sessions and retries see log time pass.
    mutating func tickIfDue(over state: PartitionState, in context: LeadContext, into effects: inout Effects) {
        guard self.needsTick(state), self.entries.isEmpty,
            context.now >= self.entries.proposedAt + self.limits.tickInterval
        else { return }
        let number = self.questions.number()
        effects.propose(number, self.header(in: context).encoded())
        self.entries.proposed([], as: number, at: context.now)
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
            return (work, .enqueue(self.command(of: arrival)))
        case .turn(let turn): return self.command(of: turn, in: number)
        case .grant(let path, let grant): return (work, .grant(path, grant))
        case .failure(let failure, let message): return (work, .fail(self.command(of: failure, message)))
        case .release(let release): return (work, .release(release))
        case .tidy(let path, let tidying): return (work, .tidy(path, tidying))
        case .delivery(let delivery, _): return (work, .deliver(delivery.delivery))
        case .acknowledge(let ack): return (work, .outboxAck(ack))
        case .session: return (work, .openSession)
        case .timer(let fired): return (work, .timerFired(fired))
        case .erasure(let turn), .patch(let turn): return (work, .turn(turn))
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
            return (.enqueue(arrival, failure: nil), .enqueue(self.command(of: arrival)))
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
        return (.turn(proposed), .enqueueAndTurn(self.command(of: arrival), outcome: pending.recorded, turn))
    }

    private func command(of arrival: Arrival) -> Enqueue {
        var enqueue = arrival.enqueue
        enqueue.isPersonal =
            enqueue.bodyFingerprint != nil && self.slots[arrival.letter.path]?.kind.methods?.isPersonal == true
            && self.kinds.supportsCurrentFormats
        return enqueue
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
        for case .turn(let turn) in self.entries.works(of: number) {
            guard self.activation(of: turn)?.standing == .riding(number) else { continue }
            self.slots[turn.turn.path]?.activation?.standing = .proposed(token)
            self.ring.add(turn.turn.path, class: 1)
        }
    }
}
