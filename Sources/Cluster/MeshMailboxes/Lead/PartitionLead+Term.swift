internal import DequeModule
public import MeshCore
internal import MeshRaft

/// Actors with waiting messages when a leader begins, in the order in which it looks at them.
struct RecoveryCursor: Sendable {
    var paths: ArraySlice<ActorPath>
    /// An earlier leader may have run their messages.
    var isInherited: Bool
}

// The beginning and the end of a leader's time.
extension PartitionLead {
    /// The no-op of this term is applied: the state holds all that was ever acknowledged.
    mutating func begin(over state: PartitionState, in context: LeadContext, into effects: inout Effects) {
        self.isLeading = true
        self.handover.step(.resume)
        self.term = context.term
        self.inherited = state.totals.applied
        self.entries.beginTerm(at: context.now)
        self.appliedAt = context.now
        self.recovering = RecoveryCursor(paths: state.busyActors[...], isInherited: true)
        self.stepOutbox(.began, over: state, at: context.now, into: &effects)
    }

    /// Some at a time, so that no step takes long.
    mutating func recover(over state: PartitionState) {
        guard var cursor = self.recovering else { return }
        for path in cursor.paths.prefix(self.limits.actorsPerStep) {
            self.ring.add(path, class: Int(Envelope.Priority.normal.rawValue))
            guard self.inheritedOrphans.remove(path) != nil || cursor.isInherited else { continue }
            guard let slot = try? self.slot(of: path) else {
                self.inheritedOrphans.insert(path)
                continue
            }
            guard !slot.kind.isInline else { continue }
            slot.inherited = (state.actor(path)?.lanes ?? []).map { lane in
                // Not by their numbers: what expired has left gaps.
                var end = lane.head
                for _ in 0..<self.limits.turnsAheadMax { end = lane.first(from: end).map { $0 + 1 } ?? end }
                return MailboxOffset(lane.priority, lane.head)..<MailboxOffset(lane.priority, end)
            }
        }
        cursor.paths = cursor.paths.dropFirst(self.limits.actorsPerStep)
        self.recovering = cursor.paths.isEmpty ? nil : cursor
    }

    /// Another replica may lead by now: everything that only this one knew is void. What it has proposed may still be
    /// committed, so each caller hears what is known of its message, and asks the next leader.
    mutating func resign(in context: LeadContext, into effects: inout Effects) {
        guard self.isLeading else { return }
        for path in self.activations.values.sorted() {
            // One that is not tied to this leader is left to the next.
            guard let activation = self.slots[path]?.activation, !activation.kind.isMobile else { continue }
            effects.put(.release(activation.id, path, on: activation.host))
        }
        for path in self.slots.paths(where: { $0.queuedAs != nil }) {
            if let id = self.slots[path]?.queuedAs { effects.put(.release(id, path, on: self.host)) }
        }
        self.callers.resign(into: &effects)
        for work in self.entries.works {
            switch work {
            case .session(let requester), .deadLetters(_, let requester):
                effects.put(.answer(requester, .elsewhere(context.leader?.node)))
            case .delivery(let delivery, let route): self.later(delivery, to: route, into: &effects)
            default: break
            }
        }
        for path in self.repairs.keys.sorted() {
            self.endRepair(of: path, with: .elsewhere(context.leader?.node), into: &effects)
        }
        for path in self.watched.sorted() { self.tellWatchers(of: path, into: &effects) }
        for path in self.erasures.keys.sorted() {
            self.endErasure(of: path, with: .elsewhere(context.leader?.node), into: &effects)
        }
        if self.handover.isDraining { effects.put(.drained) }
        let (questions, tally) = (self.questions.successor, self.tally)
        self = PartitionLead(
            partition: self.partition, placement: self.placement, host: self.host, kinds: self.kinds,
            schedules: self.schedules, limits: self.limits, seed: self.random.next())
        self.questions = questions
        self.tally = tally
    }

    // MARK: Time

    public var nextWake: Instant {
        guard self.isLeading else { return .distantFuture }
        if self.recovering != nil || self.isReadyForMore { return Instant(nanoseconds: 0) }
        // Asked after every step, so it makes no list of them.
        var soonest = Instant.distantFuture
        soonest.lower(to: self.callers.nextWake)
        soonest.lower(to: self.pauses.nextDue)
        soonest.lower(to: self.idle.nextDue)
        soonest.lower(to: self.unstored.nextDue)
        soonest.lower(to: self.hosts.nextWake)
        soonest.lower(to: self.outbox.nextWake)
        soonest.lower(to: self.timers.nextWake)
        soonest.lower(to: self.tickAt)
        if self.hasGathered { soonest.lower(to: self.entries.refusedUntil) }
        soonest.lower(to: self.entries.waitsUntil)
        soonest.lower(to: self.handover.nextWake)
        return soonest
    }

    mutating func wake(over state: PartitionState, in context: LeadContext, into effects: inout Effects) {
        guard self.isLeading else { return }
        let now = context.now
        if let due = self.callers.nextWake, due <= now {
            let reasons = self.reasonsForWaiting(over: state, at: now)
            self.callers.expire(at: now, obstacle: reasons, into: &effects)
        }
        while let path = self.pauses.popDue(at: now) {
            self.lineUp(path, over: state)
        }
        self.storeStalledCalls(at: now)
        self.endIdle(at: now, into: &effects)
        self.lookAfterHosts(at: now, into: &effects)
        if !self.outbox.isIdle { self.stepOutbox(.wake, over: state, at: now, into: &effects) }
        self.tickIfDue(over: state, in: context, into: &effects)
        if self.mayFireTimers { self.stepTimers(.wake(agreedWall: context.agreedWall), at: now, into: &effects) }
    }

    // MARK: Reads

    mutating func read(
        _ number: UInt64, _ answers: [[StorageEntry]], over state: PartitionState, in context: LeadContext,
        into effects: inout Effects
    ) {
        switch self.questions.answered(number) {
        case .record(let path):
            self.lookedUp(path, number, answers.first ?? [], over: state, in: context, into: &effects)
        case .load(let path): self.loaded(path, number, answers, over: state, in: context)
        case .refill(let path): self.refill(path, number, with: answers.first ?? [], over: state, at: context.now)
        case .outbox(let read):
            self.stepOutbox(.read(read, answers.first ?? []), over: state, at: context.now, into: &effects)
        case .erasure(let path): self.readForErasure(of: path, number, answers, over: state, into: &effects)
        case .life(let read): self.read(read, number, answers.first ?? [], over: state, in: context, into: &effects)
        case .timers:
            self.stepTimers(.read(answers.first ?? []), at: context.now, into: &effects)
        case .armed(let path): self.lookedUpTimers(of: path, number, answers, over: state, in: context, into: &effects)
        case .turnRead(let read): self.wasRead(read, answers, over: state, into: &effects)
        case .keys(let refused):
            self.callers.lookedUp(refused, answers, over: state, beside: self.intake, into: &effects)
            self.lookUpRefused(into: &effects)
        case .key(let letter): self.lookedUp(letter, answers, over: state)
        case nil: break
        }
    }
}

extension Instant {
    mutating func lower(to other: Instant?) {
        if let other, other < self { self = other }
    }
}
