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

    /// Decides whether a new message may run before it is stored. A repeat must not.
    mutating func holdOrStore(
        _ arrival: Arrival, _ slot: LeadSlot, over state: PartitionState, at now: Instant, into effects: inout Effects
    ) {
        let path = arrival.letter.path
        guard self.mayRunAtOnce(arrival, slot, isIdle: slot.tail.next(in: state.actor(path)) == nil),
            state.isNext(arrival.session), let reads = state.readsToProveNew(arrival.letter.envelope)
        else { return self.storeCalls(of: path, slot) }
        if !reads.isEmpty {
            self.questions.read(reads, for: .key(arrival.letter), isOfDisk: true, into: &effects)
        } else if let key = arrival.letter.envelope.message.idempotency {
            self.intake.noteNew(key)
        }
        if slot.arrivals.count == 1, !slot.running.hasUnstored { slot.storeAt = now + self.limits.unstoredMax }
        guard !slot.isInStoreQueue else { return }
        slot.isInStoreQueue = true
        self.unstored.add(path, due: slot.storeAt)
    }

    mutating func lookedUp(_ letter: Letter, _ answers: [[StorageEntry]], over state: PartitionState) {
        let path = letter.path
        guard let slot = self.slots[path], let key = letter.envelope.message.idempotency else { return }
        var isKnown = answers.isEmpty || answers.joined().contains { state.isRepeat(letter.envelope, by: $0.value) }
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

    /// The records on the disk that could show the message to be a repeat. Nil if memory says that it may be one.
    fileprivate func readsToProveNew(_ envelope: Envelope) -> [StateRead]? {
        guard let key = envelope.message.idempotency else { return [] }
        guard !self.requiresSlot(envelope) else { return nil }
        var reads: [StateRead] = []
        if let slot = envelope.slot {
            let stored = PartitionKeys.idempotencyKey(slot.record)
            switch self.buffer.knows(stored) ? .some(self.buffer[stored]) : self.recall(slot) {
            case .some(let record?): if self.isRepeat(envelope, by: record) { return nil }
            case .some(nil): break
            case .none: reads.append(.key(stored))
            }
            guard self.hasKeysFromBeforeSlots else { return reads }
        }
        let stored = PartitionKeys.idempotencyKey(key)
        // The disk may be out of date about a key that the buffer has.
        return self.buffer.knows(stored) ? nil : reads + [.key(stored)]
    }

    fileprivate func isRepeat(_ envelope: Envelope, by record: [UInt8]) -> Bool {
        (try? IdempotencyRecord(decoding: record)).map { self.isTaken($0, for: envelope.slot) } ?? true
    }
}
