internal import DequeModule
internal import MeshCore
internal import MeshRaft

// Messages whose deadline passes before their turn, and what becomes of their idempotency keys (docs/internals/partitions.md).
extension PartitionLead {
    /// Drops the expired messages at the head, and returns the next message.
    mutating func dropExpired(
        at path: ActorPath, _ slot: LeadSlot, over state: PartitionState, in context: LeadContext,
        into effects: inout Effects
    ) -> MailboxOffset? {
        let record = state.actor(path)
        self.recallUnburied(slot, in: record)
        while let arrival = slot.ephemerals.first, arrival.letter.envelope.message.isExpired(at: context.wall) {
            _ = slot.ephemerals.popFirst()
            self.intake.leaveSlot(arrival, isEphemeral: true)
            self.callers.reject(arrival.id, self.expired(path, accepted: .no), into: &effects)
        }
        while let arrival = slot.waitingReads.first?.arrival,
            arrival.letter.envelope.message.isExpired(at: context.wall)
        {
            _ = slot.waitingReads.popFirst()
            self.intake.leaveSlot(arrival, isEphemeral: true)
            self.callers.reject(arrival.id, self.expired(path, accepted: .no), into: &effects)
        }
        while let arrival = slot.arrivals.first, arrival.letter.envelope.message.isExpired(at: context.wall) {
            slot.takeArrival()
            self.intake.leaveSlot(arrival, isEphemeral: false)
            self.refuse(arrival, self.expired(path, accepted: .no), into: &effects)
        }
        while let next = slot.tail.next(in: record) {
            guard let message = slot.tail.body(of: next) else { return next }
            if self.isForEndedLife(message, in: record) {
                guard self.dropCallback(message, at: path, over: state, at: context.now) else { return next }
                continue
            }
            guard message.envelope.message.isExpired(at: context.wall) else {
                guard self.isHopeless(message, at: path, slot, record, in: context) else { return next }
                let error = MeshError(
                    .deadlineExceeded,
                    "\(path) cannot answer before the deadline: its calls come faster than it answers them",
                    hint: "send less, or spread the calls over more actors and workers", accepted: .yes)
                self.giveUp(message, of: path, error, .expired(wasTried: false))
                continue
            }
            if message.envelope.isClientsCall, !slot.kind.isInline, !slot.kind.isSystem, slot.obstacle == nil,
                slot.heldSince == nil
            {
                slot.overrun.noteExpiredCall(at: context.now)
            }
            if slot.kind.retry.isTransactional || slot.unburied?.offset == next, !message.envelope.isErrorHeard {
                let error = self.expired(path, accepted: .yes)
                guard self.bury(message, of: path, error, over: state, at: context.now) else { return next }
                continue
            }
            let wasTried = self.mayHaveActed(message, at: path, slot, record)
            let keepsKey = wasTried && message.envelope.message.idempotency != nil
            let error = keepsKey ? self.expiredForGood(path) : self.expired(path, accepted: .yes)
            self.giveUp(message, of: path, error, .expired(wasTried: wasTried))
        }
        return nil
    }

    /// Whether a call's turn would only take the time of the messages behind it.
    private func isHopeless(
        _ message: MailboxTail.Waiting, at path: ActorPath, _ slot: LeadSlot, _ record: ActorRecord?,
        in context: LeadContext
    ) -> Bool {
        guard slot.overrun.isActive(at: context.now), message.envelope.isClientsCall,
            let deadline = message.envelope.message.deadline,
            Int(clamping: record?.count ?? 0) > slot.tail.taken.count + 1,
            record?.trial(of: message.offset)?.failures ?? 0 == 0, !self.mayHaveActed(message, at: path, slot, record)
        else { return false }
        return slot.overrun.givesUp(callDue: deadline, behind: slot.running.count, at: context.now, wall: context.wall)
    }

    /// Outside of the mesh. What inline turns do is in the log or was not done.
    private func mayHaveActed(
        _ message: MailboxTail.Waiting, at path: ActorPath, _ slot: LeadSlot, _ record: ActorRecord?
    ) -> Bool {
        guard !slot.kind.isInline, !slot.kind.retry.isTransactional, !message.isFresh else { return false }
        if let trial = record?.trial(of: message.offset) {
            guard slot.postponed == message.offset, trial.failures == 0, trial.grants <= 1 else { return true }
        }
        return self.recovering?.isInherited == true || self.inheritedOrphans.contains(path)
            || slot.begun.contains(message.offset)
            || slot.inherited.contains { $0.contains(message.offset) }
    }

    /// A message has expired untried, and the next one under its key is the first.
    mutating func freed(_ key: Fingerprint, of id: MessageID, by failure: PendingFailure, into effects: inout Effects) {
        self.callers.sendBackRepetitions(of: id, at: failure.path, into: &effects)
        // That may be a copy of the same, which its router has brought to this leader meanwhile: it will run, and be answered.
        let isBroughtAgain = self.intake.has(key) && self.callers.acceptance(of: id) != .yes
        if !isBroughtAgain { self.callers.finish(id, .failed(failure.error), into: &effects) }
    }

    private func expired(_ path: ActorPath, accepted: MeshError.Accepted) -> MeshError {
        MeshError(
            .deadlineExceeded,
            "the deadline of the message to \(path) passed before its turn\(self.obstacle(of: path))",
            accepted: accepted)
    }

    /// The outcome that its key keeps. It is not `deadlineExceeded`, because a client would retry that in vain.
    private func expiredForGood(_ path: ActorPath) -> MeshError {
        MeshError(
            .conflict,
            "the message to \(path) may have been tried, and no try succeeded before its deadline\(self.obstacle(of: path))",
            hint: "it has not changed the actor's state and never will; to run it again, take a new idempotency key",
            accepted: .yes)
    }

    private func obstacle(of path: ActorPath) -> String {
        guard let slot = self.slots[path] else { return "" }
        if let obstacle = slot.obstacle { return "; it cannot run: \(obstacle)" }
        let held = slot.heldSince == nil ? nil : self.outbox.reason(forHolding: path)
        let reason = held ?? slot.backlog ?? slot.lastBacklog
        return reason.map { "; \($0)" } ?? ""
    }
}
