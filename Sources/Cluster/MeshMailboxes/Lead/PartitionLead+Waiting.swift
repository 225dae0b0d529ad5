internal import DequeModule
public import MeshCore
internal import MeshRaft

/// Why an actor that is in good order gets no turn, or too few.
public struct ActorDelay: Hashable, Sendable {
    public enum Cause: String, Codable, Sendable {
        /// Its worker has a backlog of turns.
        case worker
        /// It has sent to a full mailbox, or to a partition with a backlog.
        case receiver
        /// Calls expire in its mailbox.
        case calls
    }

    public var cause: Cause
    public var sentence: String
    /// Nil if the delay has done harm already.
    public var since: Instant?
}

// Actors that wait: for a worker, for a place for their program, for room in their worker, or for their receivers.
extension PartitionLead {
    /// The actor has no host to ask. It rests until the workers change.
    mutating func unserved(_ id: ActivationID, over state: PartitionState, in context: LeadContext) {
        guard let path = self.placements.removeValue(forKey: id), case .placing(id, _) = self.slots[path]?.phase
        else { return }
        self.slots[path]?.phase = .dormant
        self.capacity.endActivation(waking: &self.ring)
        self.park(path, because: LeadSlot.noWorker, atMost: self.limits.unservedPause, over: state, in: context)
    }

    /// Pauses the actor until the workers change, or until its next message expires.
    mutating func park(
        _ path: ActorPath, because obstacle: String, atMost limit: Duration, over state: PartitionState,
        in context: LeadContext
    ) {
        guard let slot = self.slots[path] else { return }
        let heads = [slot.arrivals.first, slot.ephemerals.first, slot.waitingReads.first?.arrival]
        let stored = slot.tail.next(in: state.actor(path)).flatMap { slot.tail.body(of: $0) }
        let envelopes = heads.map { $0?.letter.envelope } + [stored?.envelope]
        let deadline = envelopes.compactMap { $0?.message.deadline }.min() ?? .max
        let left = min(deadline - min(deadline, context.wall), UInt64(limit.milliseconds))
        (slot.obstacle, slot.isUnstartable, slot.isParked) = (obstacle, false, true)
        self.pause(path, until: context.now + .milliseconds(Int64(max(left, 1))))
        // Those that it was about to run wait through the log like all others.
        self.list(path)
    }

    mutating func workersChanged() {
        for path in self.slots.paths(where: \.isParked) {
            self.slots[path]?.isParked = false
            self.slots[path]?.pausedUntil = nil
            self.ring.add(path, class: 1)
        }
    }

    /// This node runs as many programs as it may. The actor rests until `vacancy`.
    mutating func queued(
        _ path: ActorPath, as id: ActivationID, because reason: String, over state: PartitionState,
        in context: LeadContext
    ) {
        guard let slot = self.slots[path] else { return }
        slot.phase = .dormant
        self.capacity.endActivation(waking: &self.ring)
        self.park(path, because: reason, atMost: self.limits.unservedPause, over: state, in: context)
        // A change of the workers does not help it.
        slot.isParked = false
        slot.queuedAs = id
    }

    /// Wakes the actor. If it waits no longer, the place goes to the next in line.
    mutating func vacancy(_ id: ActivationID, for path: ActorPath, at now: Instant, into effects: inout Effects) {
        if let slot = self.slots[path], case .placing(id, _) = slot.phase {
            // The vacancy came from another thread, and has overtaken the answer `queued`.
            self.placements[id] = nil
            slot.phase = .dormant
            slot.queuedAs = id
            self.capacity.endActivation(waking: &self.ring)
        } else if let slot = self.slots[path], slot.queuedAs == id, slot.pausedUntil ?? now > now {
            slot.pausedUntil = now
        } else {
            return effects.put(.release(id, path, on: self.host))
        }
        self.ring.add(path, class: 1)
        guard !self.mayBeginTurns else { return }
        // During a handover it cannot ask, and the place would stay empty. It asks anew if this leader resumes.
        self.slots[path]?.queuedAs = nil
        effects.put(.release(id, path, on: self.host))
    }

    /// The host keeps the turn from a busy worker, or has passed it on if there is no reason. Meanwhile the turn does
    /// not count as running, so that a backlog leaves room for the partition's other actors.
    mutating func waiting(_ id: ActivationID, because reason: String, at now: Instant) {
        guard let path = self.activations[id], let slot = self.slots[path], slot.running.awaited != nil else { return }
        guard !reason.isEmpty else {
            // It has not been quick, so no turns are ordered ahead.
            if slot.backlog != nil { slot.turnBegan = now + (.zero - self.limits.quickTurn) }
            return self.endBacklog(of: slot)
        }
        if slot.backlog == nil { self.capacity.endTurn(isInline: false, waking: &self.ring) }
        slot.backlog = reason
    }

    mutating func endBacklog(of slot: LeadSlot) {
        if slot.backlog.take() != nil { self.capacity.beginTurn(isInline: false) }
    }

    public func delay(of path: ActorPath, over state: PartitionState, at now: Instant) -> ActorDelay? {
        var delay = self.slots[path]?.delay(of: path, outbox: self.outbox, gauge: self.gauge(over: state), at: now)
        if delay?.cause == .worker, now < self.backlogsHarmUntil { delay?.since = nil }
        return delay
    }

    /// For the error of a caller whose deadline has passed. It does not borrow the lead.
    func reasonsForWaiting(over state: PartitionState, at now: Instant) -> (ActorPath) -> String? {
        { [slots = self.slots, outbox = self.outbox, gauge = self.gauge(over: state)] path in
            guard let slot = slots[path] else { return nil }
            let depth = Int(clamping: state.actor(path)?.count ?? 0)
            return slot.reasonForWaiting ?? slot.delay(of: path, outbox: outbox, gauge: gauge, at: now)?.sentence
                ?? slot.lastBacklog ?? (depth > 1 ? "\(depth) messages wait in its mailbox" : nil)
        }
    }
}

extension LeadSlot {
    fileprivate func delay(of path: ActorPath, outbox: Outbox, gauge: MailboxGauge, at now: Instant) -> ActorDelay? {
        let isOverrun = self.overrun.isActive(at: now)
        if let backlog = self.backlog {
            return ActorDelay(cause: .worker, sentence: backlog, since: isOverrun ? nil : self.turnBegan)
        }
        if let since = self.heldSince, outbox.holdsBack(path, by: gauge), let sentence = outbox.reason(forHolding: path)
        {
            return ActorDelay(cause: .receiver, sentence: sentence, since: since)
        }
        guard isOverrun, gauge.state.actor(path)?.count ?? 0 > 1 else { return nil }
        return ActorDelay(cause: .calls, sentence: "its calls come faster than it answers them", since: nil)
    }
}
