internal import MeshCore
internal import MeshRaft

// From the log to the lead: the outcome of each command goes to the part that waits for it.
extension PartitionLead {
    mutating func applied(
        _ outcome: EntryOutcome, of proposal: UInt64?, over state: PartitionState, in context: LeadContext,
        into effects: inout Effects
    ) {
        guard self.isLeading else { return }
        self.appliedAt = context.now
        if let proposal, case .refused = outcome.result {
            // A field of a request exceeds what the decoder accepts, so every replica has skipped the entry.
            self.refused(proposal, .tooLarge, in: context, into: &effects)
        } else if let proposal, let works = self.entries.ended(proposal, isApplied: true, at: context.now) {
            guard case .commands(let outcomes) = outcome.result, outcomes.count == works.count else {
                preconditionFailure("entry \(outcome.index) has \(works.count) commands, but yields \(outcome.result)")
            }
            for (work, outcome) in zip(works, outcomes) {
                self.applied(work, outcome, over: state, in: context, into: &effects)
            }
        }
        for path in outcome.endedLives { effects.put(.noted(.lifeEnded(path))) }
        for queued in outcome.queued {
            self.keepBody(of: queued, over: state)
            self.slots.find(queued.path)?.hasHadMail = true
            self.ring.add(queued.path, class: Int((queued.offset.priority ?? .low).rawValue))
        }
        if !outcome.armed.isEmpty { self.stepTimers(.armed(outcome.armed), at: context.now, into: &effects) }
    }

    /// An inline actor then takes the message without a read, and without a commit for its grant.
    private mutating func keepBody(of queued: QueuedMessage, over state: PartitionState) {
        guard let body = queued.body, self.tailBytes < self.limits.readAheadBytesMax, !self.isErasing(queued.path),
            state.actor(queued.path)?.contains(queued.offset) == true,
            (self.slots[queued.path]?.kind ?? (try? self.kinds.kind(of: queued.path)))?.isInline == true,
            let slot = try? self.slot(of: queued.path), !slot.tail.taken.contains(queued.offset)
        else { return }
        let message = MailboxTail.Waiting(
            offset: queued.offset, envelope: body.envelope, byteCount: body.byteCount, isFresh: true)
        let limit = self.tailLimit
        self.withTail(of: queued.path) { $0.keep(message, countMax: limit.count, bytesMax: limit.bytes) }
    }

    private mutating func applied(
        _ work: LeadWork, _ outcome: CommandOutcome, over state: PartitionState, in context: LeadContext,
        into effects: inout Effects
    ) {
        switch (work, outcome) {
        case (.enqueue(let arrival, let failure), .enqueue(let outcome)):
            self.enqueued(arrival, failure, outcome, over: state, in: context, into: &effects)
        case (.turn(let turn), .turn(let outcome)):
            self.applied(turn, nil, outcome, over: state, at: context.now, into: &effects)
        case (.turn(let turn), .enqueueAndTurn(let enqueued, let outcome)):
            self.applied(turn, enqueued, outcome, over: state, at: context.now, into: &effects)
        case (.grant(let path, _), .grant(let outcome)): self.granted(path, outcome, over: state, into: &effects)
        case (.failure(let failure, let message), .failure(let outcome, let outbox)):
            self.applied(failure, message, outcome, over: state, into: &effects)
            self.stepOutbox(.stored(outbox), over: state, at: context.now, into: &effects)
        case (.release(let release), .release):
            self.slots[release.path]?.unapplied -= 1
            self.ring.add(release.path, class: 1)
            self.lookForRows(after: release, over: state, into: &effects)
        case (.tidy(let path, let tidying), .release): self.tidied(tidying, of: path)
        case (.delivery(let delivery, let route), .delivery(let outcome)):
            self.taken(delivery, outcome, from: route, over: state, into: &effects)
        case (.acknowledge(let ack), .outboxAck):
            self.stepOutbox(.acknowledged(ack), over: state, at: context.now, into: &effects)
        case (.session(let requester), .session(let id)): effects.put(.answer(requester, .session(id)))
        case (.timer(let fired), .timer): self.settled(fired, isApplied: true, at: context.now, into: &effects)
        case (.timer(let fired), .failure(let outcome, let outbox)):
            self.settled(fired, isApplied: true, at: context.now, into: &effects)
            if case .expired = outcome, case .delayed(let id) = fired.timer, let told = fired.ending?.outcome {
                self.callers.finish(id, told, into: &effects)
            }
            self.stepOutbox(.stored(outbox), over: state, at: context.now, into: &effects)
        case (.erasure(let turn), .turn(let outcome)): self.erasedState(of: turn.path, outcome)
        case (.patch(let turn), .turn(let outcome)): self.patched(turn.path, outcome, into: &effects)
        case (.deadLetters(_, let requester), .deadLetters(let numbers)):
            effects.put(.answer(requester, .deadLetters(numbers)))
        case (.deadLetters(_, let requester), .purged(let numbers, let outbox)):
            effects.put(.answer(requester, .deadLetters(numbers)))
            self.stepOutbox(.stored(outbox), over: state, at: context.now, into: &effects)
        default: preconditionFailure("\(outcome) is not the outcome of \(work)")
        }
    }

    private func overloaded(_ what: String) -> MeshError {
        MeshError(
            .overloaded, "too many \(what) in \(self.partition)", retryAfter: self.limits.overloadPause)
    }

    private mutating func enqueued(
        _ arrival: Arrival, _ failure: PendingFailure?, _ outcome: EnqueueOutcome, over state: PartitionState,
        in context: LeadContext, into effects: inout Effects
    ) {
        let path = arrival.letter.path
        let slot = self.slots.find(path)
        slot?.enqueuing -= arrival.messageCount
        self.intake.settle(arrival)
        if case .accepted = outcome, arrival.isBatch {
            self.tally.accepted += UInt64(arrival.messageCount)
            self.callers.accept(arrival.id, into: &effects)
        } else if case .accepted(let offset) = outcome {
            self.tally.accepted += 1
            let message = self.waiting(arrival, at: offset)
            self.callers.accept(arrival.id, into: &effects)
            if let failure {
                slot?.unapplied += 1
                self.withTail(of: path) { $0.take(message) }
                self.entries.gather(.failure(failure, message))
            } else if let slot, slot.running.isStoring(arrival) {
                self.withTail(of: path) { $0.take(message) }
                slot.running.stored(arrival, as: message)
                self.takeEnds(of: path, slot, over: state, in: context, into: &effects)
            } else {
                let limit = self.tailLimit
                self.withTail(of: path) { $0.keep(message, countMax: limit.count, bytesMax: limit.bytes) }
                self.tellOfObstacle(arrival.id, at: path, into: &effects)
            }
        } else {
            if failure != nil { slot?.failing -= 1 }
            self.discardTurn(of: arrival, into: &effects)
            self.answer(arrival.id, at: path, outcome, over: state, into: &effects)
        }
        self.ring.add(path, class: Int(arrival.letter.envelope.priority.rawValue))
    }

    private func waiting(_ arrival: Arrival, at offset: MailboxOffset) -> MailboxTail.Waiting {
        let envelope = arrival.letter.envelope
        return MailboxTail.Waiting(
            offset: offset, envelope: envelope, byteCount: UInt32(envelope.encodedByteCount), isFresh: !arrival.isRetry)
    }

    /// Answers the callers of a message that this request did not add to a mailbox.
    private mutating func answer(
        _ id: MessageID, at path: ActorPath, _ outcome: EnqueueOutcome, over state: PartitionState,
        into effects: inout Effects
    ) {
        if case .delayed = outcome { self.tally.accepted += 1 }
        self.callers.answer(id, at: path, outcome, over: state, into: &effects)
    }

    private mutating func applied(
        _ pending: PendingTurn, _ enqueued: EnqueueOutcome?, _ outcome: TurnOutcome, over state: PartitionState,
        at now: Instant, into effects: inout Effects
    ) {
        let path = pending.turn.path
        let id = pending.source.envelope.message.id
        let slot = self.slots.find(path)
        slot?.unapplied -= 1
        if case .waiting(let message) = pending.source { slot?.tailGivesUp(message.offset) }
        if case .arrival(let arrival) = pending.source { self.intake.settle(arrival) }
        switch outcome {
        case .applied(let applied):
            slot?.failures = 0
            self.announce(pending.emitted, of: path, at: applied.position, into: &effects)
            for offset in applied.withdrawn { self.forget(offset, of: path) }
            if self.activation(of: pending) != nil {
                self.note(applied.position, after: pending.turn)
                self.slots[path]?.activation?.standing = .granted(applied.token)
                self.slots[path]?.applied = pending.turn.number
                self.serveReads(of: path, into: &effects)
                if let slot { self.startReads(of: path, slot, over: state, into: &effects) }
                if let activation = self.slots[path]?.activation, activation.isEnding,
                    activation.turns == pending.turn.number
                {
                    self.end(path, into: &effects)
                }
            }
            // One that was queued before was counted then.
            if case .arrival = pending.source { self.tally.accepted += 1 }
            self.tally.ended(pending.outcome)
            self.callers.finish(id, pending.outcome, at: applied.position, into: &effects)
            self.tellWatchers(of: path, into: &effects)
            if !applied.events.isEmpty { effects.put(.events(path, applied.events)) }
            if !pending.turn.outbox.isEmpty {
                let sent = pending.turn.sent(by: applied.sender)
                self.stepOutbox(.sent(sent, applied.outbox), over: state, at: now, into: &effects)
            }
        case .refused(let refusal):
            // A turn that is not applied ends its activation: what it keeps in memory is not what is committed.
            if self.activation(of: pending) != nil { self.end(path, into: &effects) }
            self.keepMessage(of: pending, enqueued, over: state, into: &effects)
            if case .notGranted(.exhausted(let offset)) = refusal { self.buryPoison(offset, at: path, over: state) }
        }
        self.lineUp(path, over: state)
    }

    /// The message has left the mailbox without a turn of its own.
    private mutating func forget(_ offset: MailboxOffset, of path: ActorPath) {
        self.withTail(of: path) { _ = $0.take(offset) }
        self.slots[path]?.tailGivesUp(offset)
    }

    /// Its turn came to nothing, its message did not.
    private mutating func keepMessage(
        of pending: PendingTurn, _ enqueued: EnqueueOutcome?, over state: PartitionState, into effects: inout Effects
    ) {
        let limit = self.tailLimit
        let path = pending.turn.path
        switch (pending.source, enqueued) {
        case (.arrival(let arrival), .accepted(let offset)?):
            self.tally.accepted += 1
            let message = self.waiting(arrival, at: offset)
            self.callers.accept(arrival.id, into: &effects)
            self.withTail(of: path) { $0.keep(message, countMax: limit.count, bytesMax: limit.bytes) }
        case (.arrival(let arrival), let enqueued?):
            self.answer(arrival.id, at: path, enqueued, over: state, into: &effects)
        case (.waiting(let message), _):
            guard state.actor(path)?.contains(message.offset) == true else { return }
            guard self.slots[path]?.kind.isInline == true else { return self.giveBack(message, at: path) }
            self.withTail(of: path) { $0.keep(message, countMax: limit.count, bytesMax: limit.bytes) }
        case (.ephemeral(let arrival), _): self.rejectEphemeral(arrival, at: path, into: &effects)
        case (.arrival, nil): break
        }
    }

    // MARK: What is never applied

    mutating func refused(
        _ number: UInt64, _ rejection: Raft.Rejection, in context: LeadContext, into effects: inout Effects
    ) {
        if let (round, paths) = self.rounds.end(number) {
            return self.unconfirmed(round, of: paths, at: context.now, into: &effects)
        }
        guard let works = self.entries.ended(number, isApplied: false, at: context.now) else { return }
        if rejection != .tooLarge { self.entries.pause(until: context.now + self.limits.leaderPause) }
        for work in works {
            self.undo(work, rejection, at: context.now, into: &effects)
            // The log would refuse an immediate retry too.
            if let path = work.actor { self.pause(path, until: context.now + self.limits.leaderPause) }
        }
    }

    /// Another leader's entry is where this one was: what it was for is void since this one resigned.
    mutating func unresolved(_ number: UInt64, at now: Instant, into effects: inout Effects) {
        for work in self.entries.ended(number, isApplied: false, at: now) ?? [] {
            self.undo(work, .notLeader(nil), at: now, into: &effects)
        }
    }

    /// It is not in the log. `rejection` is nil if it was not even proposed.
    mutating func undo(_ work: LeadWork, _ rejection: Raft.Rejection?, at now: Instant, into effects: inout Effects) {
        if let path = work.actor {
            self.slots[path]?.unapplied -= 1
            self.ring.add(path, class: 1)
        }
        let error = self.error(for: rejection)
        switch work {
        case .enqueue(let arrival, let failure):
            if failure != nil { self.slots[arrival.letter.path]?.failing -= 1 }
            self.slots[arrival.letter.path]?.enqueuing -= arrival.messageCount
            self.discardTurn(of: arrival, into: &effects)
            self.refuse(arrival, error, into: &effects)
            // Others may have waited for it.
            self.ring.add(arrival.letter.path, class: 1)
        case .turn(let turn):
            if self.activation(of: turn) != nil { self.end(turn.turn.path, into: &effects) }
            switch turn.source {
            case .waiting(let message): self.giveBack(message, at: turn.turn.path)
            case .arrival(let arrival): self.refuse(arrival, error, into: &effects)
            case .ephemeral(let arrival): self.rejectEphemeral(arrival, at: turn.turn.path, into: &effects)
            }
        case .grant(let path, _): self.end(path, into: &effects)
        case .failure(let failure, let message):
            self.slots[failure.path]?.failing -= 1
            self.giveBack(message, at: failure.path)
            if case .expired(wasTried: false) = failure.disposition {
                self.slots[failure.path]?.begun.remove(message.offset)
            }
        case .release: break
        case .tidy(let path, let tidying): self.tidied(tidying, of: path)
        case .erasure(let turn): self.endErasure(of: turn.path, with: .refused(error), into: &effects)
        case .patch(let turn): self.endRepair(of: turn.path, with: .refused(error), into: &effects)
        case .delivery(let delivery, let route): self.later(delivery, to: route, into: &effects)
        case .acknowledge(let ack): self.outbox.notAcknowledged(ack)
        case .timer(let fired):
            self.settled(fired, isApplied: false, at: now, into: &effects)
            if fired.effect == .discard { self.endErasure(of: fired.path, with: .refused(error), into: &effects) }
        case .session(let requester), .deadLetters(_, let requester):
            effects.put(.answer(requester, .refused(error)))
        }
    }

    private func error(for rejection: Raft.Rejection?) -> MeshError {
        switch rejection {
        case .tooLarge: MeshError(.tooLarge, "the message and what its turn changed do not fit in an entry of the log")
        case .overloaded: self.overloaded("uncommitted entries")
        default:
            MeshError(
                .unavailable, "the leader of \(self.partition) is changing", retryAfter: self.limits.leaderPause)
        }
    }
}
