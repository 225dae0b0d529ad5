internal import MeshCore
internal import MeshRaft

// Admission: what a request must fulfil before anything is done for it. Limits are checked here, against what is applied
// and what is under way together, for applying an entry refuses nothing but duplicates and stale turns.
extension PartitionLead {
    /// - Parameter refusal: why it is not taken, unless it was taken before.
    mutating func admit(
        _ request: MessageRequest, refusing refusal: MeshError? = nil, over state: PartitionState,
        in context: LeadContext, into effects: inout Effects
    ) {
        let id = request.letter.envelope.message.id
        let slot: LeadSlot
        do throws(MeshError) {
            if try self.callers.join(request, at: context.now, into: &effects) { return }
            if self.isAnswered(request, by: state, into: &effects) { return }
            if let refusal { throw refusal }
            guard !request.letter.envelope.message.isExpired(at: context.wall) else {
                throw MeshError(.deadlineExceeded, "the deadline of the message to \(request.letter.path) has passed")
            }
            slot = try self.slot(of: request.letter.path)
            try self.checkLimits(of: request, slot, over: state)
        } catch {
            self.tally.refused[error.code, default: 0] += 1
            // Where messages wait, the slot knows how far they are: without it nobody would come back to them.
            if state.actor(request.letter.path)?.isBusy != true { self.disposeIfIdle(request.letter.path) }
            self.callers.refuse(request, error, at: context.now, into: &effects)
            return self.lookUpRefused(into: &effects)
        }
        self.callers.add(request, accepted: .no, at: context.now)
        self.take(request, slot, over: state, at: context.now, into: &effects)
        if self.limits.planted(.acknowledgedBeforeCommit) { self.callers.accept(id, into: &effects) }
        if case .ephemeral = request.delivery, request.letter.envelope.kind != .ask {
            // In hand is all that was asked for.
            self.callers.accept(id, into: &effects)
        }
        self.ring.add(request.letter.path, class: Int(request.letter.envelope.priority.rawValue))
    }

    /// Its outcome is known from an earlier try. It is committed, so nobody has to be asked whether it still holds.
    private func isAnswered(
        _ request: MessageRequest, by state: PartitionState, into effects: inout Effects
    ) -> Bool {
        let id = request.letter.envelope.message.id
        guard let outcome = state.outcome(of: id) else { return false }
        let answer = PartitionAnswer(outcome, of: id, at: state.recent.position(of: id))
        effects.put(.answer(request.requester, request.letter.envelope.kind == .ask ? answer : .accepted(id)))
        return true
    }

    private func checkLimits(
        of request: MessageRequest, _ slot: LeadSlot, over state: PartitionState
    ) throws(MeshError) {
        let path = request.letter.path
        let pause = self.limits.overloadPause
        let bytes = request.letter.envelope.message.byteCount
        if request.letter.envelope.kind == .batch, request.delivery == .ephemeral || request.letter.notBefore != nil {
            throw MeshError(.invalidArgument, "a batch is durable, and enters its mailbox at once")
        }
        guard self.callers.count < self.limits.waitersMax else {
            throw MeshError(
                .overloaded, "\(self.limits.waitersMax) requests wait for an answer of \(self.partition)",
                retryAfter: pause)
        }
        if request.delivery == .ephemeral || request.isRead(of: slot.kind) {
            guard slot.ephemerals.count + slot.waitingReads.count < self.limits.ephemeralPerActorMax,
                self.intake.ephemeralBytes + bytes <= self.limits.ephemeralBytesMax
            else {
                throw MeshError(
                    .overloaded, "the reads and ephemeral messages waiting at \(path) have reached the memory limit",
                    retryAfter: pause)
            }
            return
        }
        let depth = MailboxGauge.depth(of: state.actor(path), slot)
        let count = request.letter.messageCount
        guard count <= slot.kind.mailboxLimit else {
            throw MeshError(
                .tooLarge,
                "a batch of \(count) messages never fits into the mailbox of \(path), whose limit is "
                    + "\(slot.kind.mailboxLimit)", hint: "send fewer at a time")
        }
        guard depth + count <= slot.kind.mailboxLimit else {
            throw MeshError(
                .overloaded, "\(depth) messages wait at \(path), whose limit is \(slot.kind.mailboxLimit)",
                hint: "send more slowly", retryAfter: pause
            )
        }
        // Delayed messages and timers are not in the mailbox, and have a limit of their own.
        let armed = Int(clamping: state.actor(path)?.timerCount ?? 0) + slot.enqueuing + slot.arriving
        if request.letter.notBefore != nil, armed >= slot.kind.mailboxLimit {
            throw MeshError(
                .overloaded, "\(armed) delayed messages and timers wait at \(path), its limit",
                hint: "retry after some of them have been delivered", retryAfter: pause * 60)
        }
        let waiting = state.totals.waiting
        let waitingBytes = Int(clamping: state.totals.messageBytes + state.totals.timerBytes)
        guard waiting + self.intake.messageCount + count <= self.limits.messagesMax,
            waitingBytes + self.intake.arrivalBytes + self.entries.gatheredBytes + bytes <= self.limits.messageBytesMax
        else {
            throw MeshError(
                .overloaded, "\(waiting) messages and timers wait in \(self.partition), which is its limit",
                retryAfter: pause * 5)
        }
        guard self.hasRoom(for: bytes) else {
            throw MeshError(
                .overloaded, "\(self.partition) has too many uncommitted messages",
                retryAfter: pause)
        }
    }

    /// Something more may be taken that is to be proposed; alone even what is larger than all the room, or it would be
    /// refused for ever.
    func hasRoom(for bytes: Int) -> Bool {
        let taken = self.intake.arrivalBytes + self.entries.gatheredBytes
        return taken == 0 || taken + bytes <= self.limits.arrivalBytesMax
    }

    private mutating func take(
        _ request: MessageRequest, _ slot: LeadSlot, over state: PartitionState, at now: Instant,
        into effects: inout Effects
    ) {
        guard !request.isRead(of: slot.kind) else { return self.takeRead(request.letter, slot, over: state) }
        let key = request.delivery == .durable ? request.letter.envelope.message.idempotency : nil
        // Which of two with one key is the message is known when the first is applied.
        let isRepeated = key.map { self.intake.has($0) } ?? false
        let arrival = Arrival(
            letter: request.letter, session: request.session, isRetry: request.isRetry || isRepeated)
        if case .ephemeral = request.delivery {
            self.tally.accepted += 1
            self.intake.enterSlot(arrival, isEphemeral: true)
            slot.ephemerals.append(arrival)
            return
        }
        self.intake.take(arrival)
        if self.limits.planted(.sendOvertakesCalls), request.letter.envelope.kind == .tell {
            return self.enqueue(arrival, slot)
        }
        self.intake.enterSlot(arrival, isEphemeral: false)
        slot.add(arrival)
        self.list(request.letter.path, slot)
        if slot.kind.methods != nil { self.holdOrStore(arrival, slot, over: state, at: now, into: &effects) }
    }

    mutating func list(_ path: ActorPath) { if let slot = self.slots[path] { self.list(path, slot) } }

    mutating func list(_ path: ActorPath, _ slot: LeadSlot) {
        guard !slot.isListed else { return }
        slot.isListed = true
        self.listed.append(path)
    }

    // MARK: Slots

    /// The one that there is, or a new one; throws if nobody answers at the path.
    mutating func slot(of path: ActorPath) throws(MeshError) -> LeadSlot {
        let known = self.slots.find(path)
        if let known, !known.isOrphan { return known }
        let kind = try self.kinds.kind(of: path)
        if let known { return known }
        let slot = LeadSlot(kind: kind)
        self.slots[path] = slot
        return slot
    }

    /// An actor without a definition can be erased and repaired too.
    mutating func makeSlot(forOperatorAt path: ActorPath) {
        guard self.slots[path] == nil, (try? self.slot(of: path)) == nil else { return }
        let slot = LeadSlot(kind: ActorKind(isInline: false))
        slot.isOrphan = true
        self.slots[path] = slot
    }

    mutating func disposeIfIdle(_ path: ActorPath) {
        guard let slot = self.slots[path], slot.isDisposable, !self.isErasing(path), !self.isRepairing(path) else {
            return
        }
        self.tailBytes -= slot.tail.byteCount
        self.slots[path] = nil
    }

    // MARK: Refusals

    /// Refuses a message that was admitted, and does not get into the log.
    mutating func refuse(_ arrival: Arrival, _ error: MeshError, into effects: inout Effects) {
        self.intake.settle(arrival)
        // Routers bring it to the next leader, and should not wait for this one's disk.
        guard error.code != .unavailable else { return self.callers.reject(arrival.id, error, into: &effects) }
        self.callers.rejectUnlessKnown(arrival.letter, error, into: &effects)
        self.lookUpRefused(into: &effects)
    }

    mutating func lookUpRefused(into effects: inout Effects) {
        guard let refused = self.callers.nextLookup(beside: self.intake) else { return }
        self.questions.read(RefusedRequest.reads(for: refused), for: .keys(refused), into: &effects)
    }

    /// This replica does not lead, so it refers the requester to the last known leader.
    func refer(_ request: PartitionRequest, in context: LeadContext, into effects: inout Effects) {
        switch request {
        case .message(let request), .refused(let request, _):
            effects.put(.answer(request.requester, .elsewhere(context.leader?.node)))
        case .openSession(let requester), .deadLetters(_, let requester), .erase(_, let requester),
            .repair(_, _, let requester):
            effects.put(.answer(requester, .elsewhere(context.leader?.node)))
        case .delivery(let delivery, let route):
            effects.put(
                .deliveryAnswer(
                    DeliveryAnswer(destination: self.partition, stream: delivery.delivery.stream, verdict: .later),
                    to: route))
        case .drain, .drainIfIdle: effects.put(.drained)
        case .vacancy(let id, let path): effects.put(.release(id, path, on: self.host))
        // The host sends it again to the leader that takes the turn over.
        case .read: break
        case .turn, .renewed, .missing, .disowned, .hostGone, .placed, .kindsChanged, .delivered, .resume, .restart,
            .watch, .evict, .waiting, .unserved, .workersChanged:
            break
        }
    }
}
