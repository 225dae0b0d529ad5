internal import DequeModule
internal import MeshCore
internal import MeshRaft

// Calls of methods, which a worker runs before the log has them. A call and its turn are then one command.
// Whatever does not go quickly and well stores the actor's calls, in their order, and they go on as ordinary messages.
extension PartitionLead {
    /// Whether the call could run before it is stored, if nothing waits in the mailbox.
    func isEarlyCall(_ arrival: Arrival, _ slot: LeadSlot) -> Bool {
        let envelope = arrival.letter.envelope
        return envelope.isClientsCall && envelope.priority == .normal && slot.kind.isMethod(envelope)
            && arrival.byteCount <= self.limits.earlyCallBytesMax
    }

    /// Decides whether a new message may run before it is stored. A repeat must not, and only the disk has the keys.
    mutating func holdOrStore(
        _ arrival: Arrival, _ slot: LeadSlot, over state: PartitionState, at now: Instant, into effects: inout Effects
    ) {
        let path = arrival.letter.path
        let key = arrival.letter.envelope.message.idempotency
        guard self.mayRunAtOnce(arrival, slot, isIdle: slot.tail.next(in: state.actor(path)) == nil),
            state.isNext(arrival.session), key.map(state.hasInMemory) != true
        else { return self.storeCalls(of: path, slot) }
        if let key {
            let read = StateRead.key(PartitionKeys.idempotencyKey(key))
            self.questions.read([read], for: .key(key, path), isOfDisk: true, into: &effects)
        }
        if slot.arrivals.count == 1, !slot.running.hasUnstored { slot.storeAt = now + self.limits.unstoredMax }
        guard !slot.isInStoreQueue else { return }
        slot.isInStoreQueue = true
        self.unstored.add(path, due: slot.storeAt)
    }

    mutating func lookedUp(_ key: Fingerprint, of path: ActorPath, isKnown: Bool) {
        guard let slot = self.slots[path] else { return }
        var isKnown = isKnown
        if self.limits.planted(.knownKeyRunsEarly) { isKnown = false }
        if isKnown {
            self.storeCalls(of: path, slot)
        } else {
            self.intake.noteNew(key)
        }
        self.ring.add(path, class: 1)
    }

    /// Stores the calls of actors that have not ended a turn for too long.
    mutating func storeStalledCalls(at now: Instant) {
        while let path = self.unstored.popDue(at: now) {
            guard let slot = self.slots[path], slot.isInStoreQueue else { continue }
            let hasCalls = !slot.arrivals.isEmpty || slot.running.hasUnstored
            slot.isInStoreQueue = hasCalls && slot.storeAt > now
            if slot.isInStoreQueue { self.unstored.add(path, due: slot.storeAt) }
            if hasCalls, slot.storeAt <= now { self.storeCalls(of: path, slot) }
        }
    }

    /// Proposes every message of a hosted actor that the log does not have yet.
    mutating func storeCalls(of path: ActorPath, _ slot: LeadSlot) {
        for arrival in slot.running.beginStoring() { self.enqueue(arrival, slot) }
        while let arrival = slot.arrivals.first {
            slot.takeArrival()
            self.intake.leaveSlot(arrival, isEphemeral: false)
            self.enqueue(arrival, slot)
        }
    }

    mutating func enqueue(_ arrival: Arrival, _ slot: LeadSlot) {
        slot.enqueuing += arrival.messageCount
        self.entries.gather(.enqueue(arrival, failure: nil))
    }

    /// The log has not taken a call that is running, so its turn and those behind it must not commit.
    mutating func discardTurn(of arrival: Arrival, into effects: inout Effects) {
        guard self.slots[arrival.letter.path]?.running.isStoring(arrival) == true else { return }
        self.discardRunning(of: arrival.letter.path, into: &effects)
    }
}

extension ActorKind {
    func isMethod(_ envelope: Envelope) -> Bool { self.methods?.role(of: envelope) ?? .plain != .plain }
}

extension PartitionState {
    /// Whether the session would take this request as a new one. True without a session.
    fileprivate func isNext(_ request: Enqueue.Request?) -> Bool {
        request.map { self.sessions[$0.session]?.highest == $0.number &- 1 } ?? true
    }

    /// The disk may be out of date about this key.
    fileprivate func hasInMemory(_ key: Fingerprint) -> Bool { self.buffer.knows(PartitionKeys.idempotencyKey(key)) }
}
