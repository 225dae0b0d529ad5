internal import DequeModule
internal import MeshCore
internal import MeshRaft

// Which actor gets the next turn, and what that turn is about.
extension PartitionLead {
    /// The last word of every step: as many turns as may run.
    mutating func dispatch(over state: PartitionState, in context: LeadContext, into effects: inout Effects) {
        guard self.isLeading else { return }
        self.recover(over: state)
        self.advanceLives(over: state, in: context, into: &effects)
        self.capacity.wakeWaiting(into: &self.ring)
        var looks = 0
        while self.mayBeginTurns, self.capacity.allowsInlineTurn, looks < self.limits.actorsPerStep,
            let path = self.ring.next()
        {
            looks += 1
            self.advance(path, over: state, in: context, into: &effects)
        }
        self.askForRound(into: &effects)
        self.timers.plan(in: context, mayFire: self.mayFireTimers)
        self.advanceHandover(over: state, in: context, into: &effects)
        // An entry that is under way is as good as a tick.
        let mayTick = self.entries.isEmpty && self.needsTick(state)
        self.tickAt = mayTick ? self.entries.proposedAt + self.limits.tickInterval : nil
    }

    /// Whether turns could begin now that a step has left for the next one.
    var isReadyForMore: Bool {
        guard self.mayBeginTurns else { return false }
        // The driver reports inline turns, and a wake before that could start no further one.
        return !self.ring.isEmpty && self.capacity.allowsInlineTurn || self.capacity.canWake
    }

    /// One step of one actor towards its next turn. Whatever it has to wait for puts it into the ring again.
    private mutating func advance(
        _ path: ActorPath, over state: PartitionState, in context: LeadContext, into effects: inout Effects
    ) {
        guard !self.isRepairing(path) else {
            return self.advanceRepair(of: path, over: state, at: context.now, into: &effects)
        }
        guard !self.isErasing(path) else {
            return self.advanceErasure(of: path, over: state, at: context.now, into: &effects)
        }
        let slot: LeadSlot
        do throws(MeshError) { slot = try self.slot(of: path) } catch {
            return self.abandon(path, error, over: state, at: context.now, into: &effects)
        }
        if case .placing(let id, let until) = slot.phase, until <= context.now {
            return self.notPlaced(path, id, at: context.now)
        }
        let next = self.dropExpired(at: path, slot, over: state, in: context, into: &effects)
        guard next != nil || !slot.arrivals.isEmpty || !slot.ephemerals.isEmpty || !slot.waitingReads.isEmpty else {
            if case .live = slot.phase { slot.obstacle = nil }
            return self.rest(path, at: context.now, into: &effects)
        }
        if let next, slot.tail.body(of: next) == nil {
            self.list(path, slot)
            if slot.ephemerals.isEmpty { return }
        }
        if let until = self.pause(of: path, slot, before: next, over: state, at: context.now) {
            if slot.pausedUntil != until { self.pause(path, until: until) }
            return self.restIfLive(path, at: context.now, into: &effects)
        }
        // A read sends nothing.
        let onlyReads = next == nil && slot.arrivals.isEmpty && slot.ephemerals.isEmpty
        let isHeldBack = !onlyReads && self.isHeldBack(path, over: state)
        slot.heldSince = isHeldBack ? slot.heldSince ?? context.now : nil
        if self.awaitsFailure(slot) || isHeldBack
            || self.buryIfUnburied(next, at: path, over: state, at: context.now)
        {
            return self.restIfLive(path, at: context.now, into: &effects)
        }
        slot.idleSince = nil
        switch slot.phase {
        case .dormant:
            guard slot.unapplied == 0, !state.lifeFlags.endedTimers.contains(path) else { return }
            self.activate(path, over: state, in: context, into: &effects)
        case .live(let activation) where activation.kind != slot.kind || slot.mustRestart:
            // Its definition or its code has changed: the next turn is another activation's.
            if slot.running.isEmpty { self.endAfterTurns(of: path, into: &effects) }
        case .live(let activation):
            self.runNext(of: path, activation, next, over: state, in: context, into: &effects)
        case .placing, .loading, .granting: break
        }
    }

    /// Without a definition there is nobody to wake: what is in the mailbox waits until one is applied again, and only that.
    private mutating func abandon(
        _ path: ActorPath, _ error: MeshError, over state: PartitionState, at now: Instant, into effects: inout Effects
    ) {
        guard let slot = self.slots[path] else { return }
        while let arrival = slot.ephemerals.popFirst() ?? slot.waitingReads.popFirst()?.arrival {
            self.intake.leaveSlot(arrival, isEphemeral: true)
            self.callers.reject(arrival.id, error, into: &effects)
        }
        switch slot.phase {
        case .placing(let id, let until) where until <= now: self.notPlaced(path, id, at: now)
        case .live(let activation):
            // It may have been granted for a message that it will not run: the next grant must not count against that.
            if activation.orders == 0 { slot.isGivenBack = true }
            self.rest(path, at: now, into: &effects)
        default: if state.actor(path)?.isBusy != true { self.disposeIfIdle(path) }
        }
    }

    /// A blocked actor may be waiting for others to run, so it must not keep their place.
    private mutating func restIfLive(_ path: ActorPath, at now: Instant, into effects: inout Effects) {
        guard case .live(let activation) = self.slots[path]?.phase else { return }
        // Except for one that was granted and has not run: another grant would count against the message that it is for.
        guard activation.orders > 0 || activation.standing == .none else { return }
        self.rest(path, at: now, into: &effects)
    }

    // MARK: Turns

    private mutating func runNext(
        of path: ActorPath, _ activation: Activation, _ next: MailboxOffset?, over state: PartitionState,
        in context: LeadContext, into effects: inout Effects
    ) {
        guard let slot = self.slots[path], slot.running.allowsAnother, !activation.isEnding,
            slot.unapplied + slot.reads.count < self.limits.turnsAheadMax
        else { return }
        let owesPlace = self.capacity.isContended && activation.orders >= self.limits.turnsPerPlace
        if owesPlace || activation.orders > 0 && self.limits.buggify.forces(.busyActivationEvicted, at: context.now) {
            if slot.running.isEmpty { self.endAfterTurns(of: path, into: &effects) }
            return
        }
        // Until its grant is applied nobody knows the token.
        if case .riding = activation.standing { return }
        guard let source = self.source(of: slot, next, state.actor(path)) else { return }
        if !slot.running.isEmpty || slot.unapplied > 0, !self.mayRunAhead(source, slot) { return }
        if self.needsCommittedGrant(source, slot.kind), !self.isGranted(activation) {
            // Turns that were run before it was known have to be applied first.
            guard activation.turns == 0, slot.running.isEmpty else { return }
            return self.grant(path, activation, for: source)
        }
        if !slot.kind.isInline {
            guard self.capacity.admitsHostedTurn(of: path) else { return }
            guard self.mayAct(slot, in: context) else {
                self.rounds.add(path)
                return
            }
        }
        assert(
            slot.isAtHead(source, of: state.actor(path)) || !state.rules.checksInvariants,
            "a turn of \(path) takes message \(source.envelope.message.id), which is not at the head of the mailbox")
        let messageTry = self.messageTry(of: source, slot.kind, at: path, over: state)
        self.run(source, as: messageTry, at: path, activation, in: context, into: &effects)
    }

    /// Whether the turn may begin before those before it are committed.
    private func mayRunAhead(_ source: TurnSource, _ slot: LeadSlot) -> Bool {
        // An earlier turn may take this tick back.
        if source.envelope.kind == .timer, self.tracksTicks(of: slot.kind) { return false }
        // In the worker's queue, an urgent message could not overtake the others if a turn is slow.
        if let last = slot.running.last, source.envelope.priority < last.source.envelope.priority { return false }
        // The next leader can take a mobile turn over only if it builds on committed state. A quick one is just repeated.
        guard slot.kind.isMobile || !slot.running.isEmpty else { return true }
        guard slot.applied > 0 || slot.activation?.isSuspect != true else { return false }
        return slot.running.window > 1 && slot.kind.isMethod(source.envelope) && (source.isRead || !source.isEphemeral)
    }

    /// Only a handler that can act outside of the mesh needs it.
    private func messageTry(
        of source: TurnSource, _ kind: ActorKind, at path: ActorPath, over state: PartitionState
    ) -> MessageTry? {
        guard !kind.isInline, !source.isEphemeral else { return nil }
        // A call of a method must have the same try before and after it is stored.
        let noOffset = MailboxOffset(rawValue: 0)
        guard case .waiting(let message) = source else { return MessageTry(offset: noOffset, errors: 0) }
        return MessageTry(
            offset: message.envelope.isClientsCall && kind.isMethod(message.envelope) ? noOffset : message.offset,
            errors: state.actor(path)?.trial(of: message.offset)?.errors ?? 0)
    }

    private func source(of slot: LeadSlot, _ next: MailboxOffset?, _ record: ActorRecord?) -> TurnSource? {
        let waiting = next.flatMap { slot.tail.body(of: $0) }
        // Ephemeral messages go first, for they are the ones that age; one that waits runs after each.
        if let arrival = slot.ephemerals.first, !(slot.ranEphemeral && waiting != nil) { return .ephemeral(arrival) }
        let call = slot.arrivals.first.flatMap { arrival in
            next == nil && self.mayRunAtOnce(arrival, slot, isIdle: true)
                && (slot.kind.isInline || self.intake.isNew(arrival)) ? arrival : nil
        }
        if let read = slot.waitingReads.first, !(slot.ranEphemeral && (waiting != nil || call != nil)),
            !slot.tail.hasUntaken(before: read.behind, in: record)
        {
            return .ephemeral(read.arrival)
        }
        return waiting.map { .waiting($0) } ?? call.map { .arrival($0) }
    }

    /// One commit where one is enough: a message need not be in the log before its turn if nothing waits before it, if its
    /// turn leaves no trace but in the log, and if no try of it can have ended a leader.
    func mayRunAtOnce(_ arrival: Arrival, _ slot: LeadSlot, isIdle: Bool) -> Bool {
        (slot.kind.isInline || self.isEarlyCall(arrival, slot)) && !arrival.isRetry && !arrival.isBatch
            && arrival.letter.notBefore == nil && slot.enqueuing == 0 && isIdle
    }

    private func needsCommittedGrant(_ source: TurnSource, _ kind: ActorKind) -> Bool {
        guard kind.isInline else { return !source.isRead }
        if case .waiting(let message) = source { return !message.isFresh }
        return false
    }

    private func isGranted(_ activation: Activation) -> Bool {
        if case .granted = activation.standing { true } else { false }
    }

    private mutating func run(
        _ source: TurnSource, as messageTry: MessageTry?, at path: ActorPath, _ before: Activation,
        in context: LeadContext, into effects: inout Effects
    ) {
        guard let slot = self.slots[path] else { return }
        let kind = before.kind
        var activation = before
        activation.orders += 1
        let isNear = activation.host.node == self.host.node
        let isFirst = slot.running.awaited == nil
        let isCommitted = slot.unapplied == 0 || !kind.isMethod(source.envelope)
        let running = TurnPipeline.Running(
            source: source, number: activation.orders,
            basis: !slot.running.isEmpty ? .running : isCommitted ? .committed : .reported,
            isMethod: kind.isMethod(source.envelope), orderedAt: context.now, messageTry: messageTry)
        slot.running.add(running)
        switch source {
        case .waiting(let message):
            self.withTail(of: path) { _ = $0.take(message.offset) }
            slot.ranEphemeral = false
        case .arrival(let arrival):
            slot.takeArrival()
            self.intake.leaveSlot(arrival, isEphemeral: false)
            guard !kind.isInline else { break }
            slot.ranEphemeral = false
            if self.limits.planted(.seenCallDenied) { break }
            self.callers.noteSeen(arrival.id)
        case .ephemeral(let arrival):
            if arrival.isRead { _ = slot.waitingReads.popFirst() } else { _ = slot.ephemerals.popFirst() }
            self.intake.leaveSlot(arrival, isEphemeral: true)
            slot.ranEphemeral = true
            // From now on nobody knows what it has done, whatever becomes of this leader.
            if !kind.isInline { self.callers.mayTakeEffect(arrival.id) }
        }
        effects.put(.run(self.order(running, at: path, activation), on: activation.host))
        // One on its way to another node may get lost.
        if isNear { activation.state = nil }
        self.capacity.beginTurn(isInline: kind.isInline)
        if !kind.isInline, isFirst {
            self.hosts.step(
                .ordered(turnLimit: kind.turnLimit, on: activation.host), of: activation.id, at: context.now)
        }
        slot.phase = .live(activation)
        slot.idleSince = nil
        (slot.pausedUntil, slot.isParked) = (nil, false)
        if slot.running.count == 1 { slot.turnBegan = context.now }
        if slot.running.allowsAnother { self.ring.add(path, class: Int(source.envelope.priority.rawValue)) }
    }

    func order(_ running: TurnPipeline.Running, at path: ActorPath, _ activation: Activation) -> TurnOrder {
        let source = running.source
        let isCommitted = if case .waiting = source { self.isGranted(activation) } else { false }
        var order = TurnOrder(
            activation: activation.id, path: path, number: running.number, envelope: source.envelope,
            version: activation.version, isEphemeral: source.isEphemeral, isCommitted: isCommitted,
            state: activation.state, limit: activation.kind.turnLimit, messageTry: running.messageTry)
        (order.basis, order.isRead) = (running.basis, source.isRead)
        return order
    }

    // MARK: Arrivals that do not run at once

    /// Ends a turn of the driver's loop: messages that have not run by now are queued through the log, and bodies that are
    /// needed are read.
    mutating func gatherListed(over state: PartitionState, at now: Instant, into effects: inout Effects) {
        let listed = self.listed
        self.listed = []
        for path in listed {
            guard let slot = self.slots.find(path) else { continue }
            slot.isListed = false
            let record = state.actor(path)
            // A message must not overtake the calls before it, and a send must not wait for them.
            if !slot.kind.isInline, !slot.arrivals.allSatisfy({ self.isHeld($0, slot, record) }) {
                self.storeCalls(of: path, slot)
            }
            while let arrival = slot.arrivals.first, slot.kind.isInline, !self.isHeld(arrival, slot, record) {
                slot.takeArrival()
                self.intake.leaveSlot(arrival, isEphemeral: false)
                self.enqueue(arrival, slot)
            }
            if !slot.arrivals.isEmpty { self.list(path, slot) }
            self.readNext(of: path, slot, record, at: now, into: &effects)
        }
    }

    /// Its turn is about to come, here or under the next leader: through the log it would only come later.
    private func isHeld(_ arrival: Arrival, _ slot: LeadSlot, _ record: ActorRecord?) -> Bool {
        guard self.mayRunAtOnce(arrival, slot, isIdle: slot.tail.next(in: record) == nil) else { return false }
        guard slot.kind.isInline || slot.isInStoreQueue else { return false }
        return (self.mayBeginTurns || self.isLeftToHeir(slot)) && slot.pausedUntil == nil
            && !self.awaitsFailure(slot) && !self.outbox.watches(arrival.letter.path)
            && slot.arrivals.count <= self.limits.arrivalsPerActorMax && !self.isErasing(arrival.letter.path)
    }

    /// Nothing that came later may overtake a message that failed.
    private func awaitsFailure(_ slot: LeadSlot) -> Bool {
        if self.limits.planted(.failureOvertaken) { return false }
        return slot.failing > 0
    }

    /// A call is answered sooner if the leaving leader does not log it. A send must not wait for the next leader,
    /// and the held calls must leave room for other messages.
    private func isLeftToHeir(_ slot: LeadSlot) -> Bool {
        self.intake.arrivalBytes <= self.limits.arrivalBytesMax / 2
            && slot.arrivals.allSatisfy { $0.letter.envelope.kind == .ask }
    }

    private mutating func readNext(
        of path: ActorPath, _ slot: LeadSlot, _ record: ActorRecord?, at now: Instant, into effects: inout Effects
    ) {
        guard slot.tail.reading == nil, let next = slot.tail.next(in: record),
            slot.tail.body(of: next) == nil, !self.isErasing(path)
        else { return }
        // The actor is in the ring again when its pause is over.
        if let until = slot.unreadableUntil, until > now { return }
        // A backlog spread over many actors must not fill the memory with messages whose turn is far off.
        let few = slot.activation == nil && slot.failing == 0 ? 1 : self.limits.tailMax / 8
        let count = self.tailBytes < self.limits.readAheadBytesMax ? self.limits.tailMax : max(few, 1)
        let page = StateRead.range(
            prefix: PartitionKeys.messages(of: path), start: PartitionKeys.message(path, next), limit: count,
            bytesMax: self.limits.tailBytesMax)
        slot.tail.beginRead(self.questions.read([page], for: .refill(path), into: &effects), from: next)
    }

    mutating func refill(
        _ path: ActorPath, _ number: UInt64, with entries: [StorageEntry], over state: PartitionState, at now: Instant
    ) {
        guard let first = self.slots[path]?.tail.endRead(number) else { return }
        let record = state.actor(path)
        let limit = self.tailLimit
        let awaited = self.slots[path]?.tail.next(in: record)
        self.withTail(of: path) { tail in
            for entry in entries {
                guard let offset = try? PartitionKeys.offset(of: entry.key), record?.contains(offset) == true,
                    !tail.taken.contains(offset), let envelope = try? Envelope(decoding: entry.value)
                else { continue }
                tail.keep(
                    MailboxTail.Waiting(
                        offset: offset, envelope: envelope, byteCount: UInt32(entry.value.count), isFresh: false),
                    countMax: limit.count, bytesMax: limit.bytes)
            }
        }
        // One that is more urgent may have come meanwhile: it was not asked for.
        if let awaited, awaited >= first, self.slots[path]?.tail.body(of: awaited) == nil {
            self.slots[path]?.unreadableUntil = now + self.limits.placementPause
            return self.unreadable(path, "its message \(awaited) cannot be read from the disk", at: now)
        }
        if self.slots[path]?.unreadableUntil != nil {
            self.slots[path]?.unreadableUntil = nil
            self.slots[path]?.obstacle = nil
        }
        self.ring.add(path, class: self.rank(of: path, record))
    }

    /// The more memory all mailboxes together hold, the less of one.
    var tailLimit: (count: Int, bytes: Int) {
        self.tailBytes < self.limits.tailsBytesMax ? (self.limits.tailMax, self.limits.tailBytesMax) : (1, 0)
    }

    mutating func withTail(of path: ActorPath, _ body: (inout MailboxTail) -> Void) {
        guard let slot = self.slots[path] else { return }
        let before = slot.tail.byteCount
        body(&slot.tail)
        self.tailBytes += slot.tail.byteCount - before
    }

    /// The actor gets a turn when those before it had theirs.
    mutating func lineUp(_ path: ActorPath, over state: PartitionState) {
        let record = state.actor(path)
        let rank = self.rank(of: path, record)
        self.ring.add(path, class: rank)
    }

    /// When the actor may be tried again, if not now.
    private func pause(
        of path: ActorPath, _ slot: LeadSlot, before next: MailboxOffset?, over state: PartitionState, at now: Instant
    ) -> Instant? {
        if let until = slot.pausedUntil { return until > now ? until : nil }
        guard let next, let trial = state.actor(path)?.trial(of: next), trial.retryAt > 0, !trial.isUnburied else {
            return nil
        }
        // Log time stands still between entries, and no wall clock moves it.
        let logTime = state.totals.logTime + UInt64(clamping: (now - self.appliedAt).nanoseconds / 1_000_000)
        return trial.retryAt > logTime ? now + .milliseconds(Int64(clamping: trial.retryAt - logTime)) : nil
    }

    /// The priority of what the actor would do next.
    private func rank(of path: ActorPath, _ record: ActorRecord?) -> Int {
        let waiting = record?.first?.priority ?? .low
        let slot = self.slots[path]
        let arriving = (slot?.ephemerals.first ?? slot?.arrivals.first)?.letter.envelope.priority ?? .low
        return Int(min(waiting, arriving).rawValue)
    }
}

extension LeadSlot {
    /// Whether every earlier message has had its turn, and none of them is about to be retried.
    fileprivate func isAtHead(_ source: TurnSource, of record: ActorRecord?) -> Bool {
        switch source {
        case .waiting(let message): self.failing == 0 && self.tail.next(in: record) == message.offset
        case .arrival: self.failing == 0 && self.tail.next(in: record) == nil && self.enqueuing == 0
        case .ephemeral: true
        }
    }
}

extension TurnSource {
    var isEphemeral: Bool { if case .ephemeral = self { true } else { false } }
    var isRead: Bool { if case .ephemeral(let arrival) = self { arrival.isRead } else { false } }
}
