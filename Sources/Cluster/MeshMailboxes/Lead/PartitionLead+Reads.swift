internal import DequeModule
internal import MeshCore
internal import MeshRaft

// Turns that only read. Their replies wait until what they saw is committed, and this leader is confirmed.
extension PartitionLead {
    /// Every acknowledged message is in the mailbox by now, or has had its turn. The read waits behind those alone.
    mutating func takeRead(_ letter: Letter, _ slot: LeadSlot, over state: PartitionState) {
        let arrival = Arrival(letter: letter, session: nil, isRetry: false, isRead: true)
        var lanes = state.actor(letter.path)?.lanes.filter { !$0.isEmpty } ?? []
        if self.limits.planted(.readOvertakesSends) { lanes = [] }
        self.tally.accepted += 1
        self.intake.enterSlot(arrival, isEphemeral: true)
        slot.waitingReads.append((arrival, lanes.map { MailboxOffset($0.priority, $0.next) }))
    }

    mutating func hold(
        _ arrival: Arrival, isEphemeral: Bool, _ outcome: Outcome, _ result: TurnResult, at path: ActorPath,
        _ activation: Activation, in context: LeadContext, into effects: inout Effects
    ) {
        // The read waits for the turns before it.
        if activation.turns > self.slots[path]?.applied ?? 0 { self.entries.stopDeferring() }
        let round = self.mayActNow(in: context) ? nil : self.rounds.add(path)
        let read = LeadSlot.PendingRead(
            arrival: arrival, isEphemeral: isEphemeral, reply: outcome, turn: activation.turns, round: round,
            emitted: result.changes.emittedEvents, position: self.slots[path]?.position)
        self.slots[path]?.reads.append(read)
        self.serveReads(of: path, into: &effects)
    }

    /// In the order in which they were run.
    mutating func serveReads(of path: ActorPath, into effects: inout Effects) {
        while let read = self.slots[path]?.reads.first, read.round == nil,
            read.turn <= self.slots[path]?.applied ?? 0
        {
            _ = self.slots[path]?.reads.popFirst()
            if !read.isEphemeral {
                self.intake.settle(read.arrival)
                self.tally.accepted += 1
            }
            self.tally.ended(read.reply)
            let position = self.position(of: read, at: path)
            self.announce(read.emitted, of: path, at: position, into: &effects)
            self.callers.finish(read.arrival.id, read.reply, at: position, into: &effects)
        }
    }

    private func mayActNow(in context: LeadContext) -> Bool {
        if self.limits.planted(.readsUnconfirmed) { return true }
        return context.leaseEnd.map { $0 > context.now } ?? false
    }

    /// Whether the next turn may touch what is outside of the mesh.
    func mayAct(_ slot: LeadSlot, in context: LeadContext) -> Bool {
        slot.confirmedAt == context.now || self.mayActNow(in: context)
    }

    mutating func askForRound(into effects: inout Effects) {
        guard self.rounds.isDue else { return }
        let number = self.questions.number()
        self.rounds.begin(as: number)
        effects.confirm(number)
    }

    mutating func confirmed(_ number: UInt64, in context: LeadContext, into effects: inout Effects) {
        guard let (round, confirmed) = self.rounds.end(number) else { return }
        for path in confirmed {
            self.slots[path]?.confirm(round, at: context.now)
            self.serveReads(of: path, into: &effects)
            self.ring.add(path, class: 1)
        }
    }

    /// The round has failed. Reads are refused, and hosted turns wait for the next round.
    mutating func unconfirmed(_ round: UInt64, of refused: [ActorPath], at now: Instant, into effects: inout Effects) {
        for path in refused {
            let isInline = self.slots[path]?.kind.isInline ?? false
            for read in self.slots[path]?.reads ?? [] where read.round ?? .max <= round {
                if !read.isEphemeral { self.intake.settle(read.arrival) }
                self.callers.reject(
                    read.arrival.id,
                    MeshError(
                        .unavailable, "no quorum of \(self.partition) confirms its leader",
                        accepted: isInline ? .no : .unknown, retryAfter: self.limits.leaderPause),
                    into: &effects)
            }
            self.slots[path]?.reads.removeAll { $0.round ?? .max <= round }
            self.pause(path, until: now + self.limits.leaderPause)
        }
    }
}

extension LeadSlot {
    fileprivate func confirm(_ round: UInt64, at now: Instant) {
        self.confirmedAt = now
        for place in self.reads.indices where self.reads[place].round ?? .max <= round { self.reads[place].round = nil }
    }
}

extension MessageRequest {
    /// The sender's definition may be older or newer than this node's. A call with a key or a session gets an ordinary
    /// turn. So does a delayed call, which has to wait in the log.
    func isRead(of kind: ActorKind) -> Bool {
        let role = kind.methods?.role(of: self.letter.envelope)
        return (role == .read || role == .method && self.isSentAsRead) && self.delivery == .durable
            && self.session == nil
            && self.letter.envelope.message.idempotency == nil && self.letter.notBefore == nil
    }
}
