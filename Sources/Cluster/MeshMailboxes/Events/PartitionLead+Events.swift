internal import DequeModule
internal import MeshCore
internal import MeshRaft

// Events leave the lead with the reply of their turn.
extension PartitionLead {
    /// Takes the events that are not kept out of the turn's command, and asks for the position where one is needed.
    func preparingEvents(of pending: consuming PendingTurn, _ activation: Activation) -> PendingTurn {
        pending.emitted = pending.turn.changes.emittedEvents
        if !pending.emitted.isEmpty { pending.turn.changes.removeAll(where: \.emitsUnkeptEvent) }
        pending.turn.needsPosition =
            (activation.kind.methods != nil || !pending.emitted.isEmpty) && self.kinds.supportsCurrentFormats
        return pending
    }

    /// The reads that ran right after the turn have seen the actor at the same position.
    func note(_ position: EventPosition?, after turn: Turn) {
        guard let position, let slot = self.slots[turn.path] else { return }
        slot.position = position
        for place in slot.reads.indices where slot.reads[place].turn == turn.number {
            slot.reads[place].position = position
        }
    }

    func announce(_ events: [ActorEvent], of path: ActorPath, at end: EventPosition?, into effects: inout Effects) {
        guard !events.isEmpty, let end else { return }
        // A turn that ends the life has kept none.
        let events = end.number == 0 ? events.filter { !$0.isKept } : events
        if !events.isEmpty { effects.put(.noted(.emitted(path, EventBatch(events, end: end)))) }
    }

    /// The position that a read's caller and listeners get. Nil before the version gate.
    func position(of read: LeadSlot.PendingRead, at path: ActorPath) -> EventPosition? {
        let isNeeded = self.slots[path]?.kind.methods != nil || !read.emitted.isEmpty
        return isNeeded && self.kinds.supportsCurrentFormats ? read.position : nil
    }
}

extension PartitionAnswer {
    /// Only a reply has a position.
    init(_ outcome: Outcome, of id: MessageID, at position: EventPosition?) {
        guard let position, case .reply(let body) = outcome else {
            self = .outcome(id, outcome)
            return
        }
        self = .reply(id, body, at: position)
    }
}

extension EnqueueOutcome.Progress {
    /// Only a reply has a position.
    init(_ outcome: Outcome, at position: EventPosition?) {
        guard let position, case .reply(let body) = outcome else {
            self = .finished(outcome)
            return
        }
        self = .replied(body, at: position)
    }
}
