internal import MeshCore
internal import MeshRaft

/// A repair of one actor, which runs no turn meanwhile.
struct PendingRepair: Sendable {
    let repair: ActorRepair
    let requester: Requester
    /// The token that a refused patch has found. The record of an idle actor is not in memory.
    var expects: FencingToken?
    /// The entry that buries the message was gathered.
    var isBurying = false
}

extension PartitionLead {
    func isRepairing(_ path: ActorPath) -> Bool { !self.repairs.isEmpty && self.repairs[path] != nil }

    mutating func repair(
        _ path: ActorPath, by repair: ActorRepair, for requester: Requester, over state: PartitionState,
        into effects: inout Effects
    ) {
        guard !self.isRepairing(path), !self.isErasing(path) else {
            let error = MeshError(
                .overloaded, "\(path) is being repaired or deleted", retryAfter: self.limits.overloadPause)
            return effects.put(.answer(requester, .refused(error)))
        }
        // A repair that is refused must not cut off a turn.
        if let error = self.refusal(of: repair, at: path, over: state) {
            return effects.put(.answer(requester, .refused(error)))
        }
        self.makeSlot(forOperatorAt: path)
        self.repairs[path] = PendingRepair(repair: repair, requester: requester)
        self.ring.add(path, class: 1)
    }

    private func refusal(of repair: ActorRepair, at path: ActorPath, over state: PartitionState) -> MeshError? {
        let record = state.actor(path)
        switch repair {
        case .patch(_, let version), .importing(_, _, let version):
            return record?.version ?? version == version ? nil : Self.changed(path)
        case .retry(let offset?), .skip(let offset, _, _):
            if record?.contains(offset) == true { return nil }
        case .retry(nil):
            if self.slots[path]?.running.first?.source.isEphemeral != false { return nil }
        }
        return MeshError(.conflict, "the message has left the mailbox of \(path) meanwhile")
    }

    private static func changed(_ path: ActorPath) -> MeshError {
        MeshError(.conflict, "\(path) has had another turn meanwhile", hint: "read its state and version again")
    }

    /// Does the repair, once nothing else of the actor is in progress.
    mutating func advanceRepair(
        of path: ActorPath, over state: PartitionState, at now: Instant, into effects: inout Effects
    ) {
        guard let slot = self.slots[path], let pending = self.repairs[path] else { return }
        self.interrupt(path, slot, into: &effects)
        guard case .dormant = slot.phase, slot.unapplied == 0 else { return }
        // The sweep of an ended life's timers would take the imported ones too. Its end brings the actor here again.
        if case .importing = pending.repair, state.lifeFlags.endedTimers.contains(path) { return }
        if pending.isBurying, case .skip(let offset, _, _) = pending.repair {
            guard state.actor(path)?.contains(offset) == true else {
                return self.endRepair(of: path, with: .repaired, into: &effects)
            }
            let error = MeshError(
                .conflict, "the message stays at \(path): \(slot.obstacle ?? "the log did not take the entry")")
            return self.endRepair(of: path, with: .refused(error), into: &effects)
        }
        if let error = self.refusal(of: pending.repair, at: path, over: state) {
            return self.endRepair(of: path, with: .refused(error), into: &effects)
        }
        switch pending.repair {
        case .retry:
            (slot.unburied, slot.ignoresUnburied) = (nil, true)
            self.endRepair(of: path, with: .repaired, into: &effects)
        case .patch(let changes, let version), .importing(let changes, _, let version):
            // The turn brings a grant of its own, which fences any earlier activation.
            let expects = state.actor(path).map(\.token) ?? pending.expects
            let grant = Grant(host: self.host.node, boot: self.host.boot, expects: expects)
            slot.unapplied += 1
            var turn = Turn(path: path, fence: .granted(grant), number: 1, basis: .version(version), changes: changes)
            if case .importing(_, let timers, _) = pending.repair { turn.timers = timers }
            self.entries.gather(.patch(turn))
        case .skip(let offset, let envelope, let byteCount):
            let message = MailboxTail.Waiting(offset: offset, envelope: envelope, byteCount: byteCount, isFresh: false)
            let hasFailed = state.actor(path)?.trial(of: offset)?.failures ?? 0 > 0
            let cause = (hasFailed ? slot.lastError : nil).map { ", whose last error was: \($0)" } ?? ""
            let error = MeshError(
                .handlerFailed, "an operator has skipped the message to \(path)\(cause)",
                hint: "it is a dead letter now", accepted: .yes)
            self.repairs[path]?.isBurying = true
            self.withTail(of: path) { $0.keep(message, countMax: .max, bytesMax: .max) }
            self.bury(message, of: path, error, over: state, at: now)
            self.ring.add(path, class: 1)
        }
    }

    /// Ends the activation after the turns that it has finished, or gives up waiting for one.
    private mutating func interrupt(_ path: ActorPath, _ slot: LeadSlot, into effects: inout Effects) {
        switch slot.phase {
        case .dormant: break
        case .placing(let id, _), .loading(_, let id, _):
            self.placements[id] = nil
            slot.phase = .dormant
            self.capacity.endActivation(waking: &self.ring)
        case .granting, .live:
            // The message has not ended its host, so the next grant does not count against it.
            slot.isGivenBack = true
            slot.endReason = "an operator has repaired it"
            self.endAfterTurns(of: path, into: &effects)
        }
    }

    mutating func patched(_ path: ActorPath, _ outcome: TurnOutcome, into effects: inout Effects) {
        switch self.repairs[path]?.repair {
        case .patch?, .importing?: break
        default: return
        }
        switch outcome {
        case .applied(let applied):
            // The record stays without a state too, so that the actor keeps the version that the operator is told.
            self.entries.gather(.release(Release(path: path, token: applied.token, hasState: true)))
            self.tellWatchers(of: path, into: &effects)
            self.endRepair(of: path, with: .repaired, into: &effects)
        case .refused(.notGranted(.stale(let current))):
            self.slots[path]?.unapplied -= 1
            self.repairs[path]?.expects = current
            self.ring.add(path, class: 1)
        case .refused:
            self.slots[path]?.unapplied -= 1
            self.endRepair(of: path, with: .refused(Self.changed(path)), into: &effects)
        }
    }

    mutating func endRepair(of path: ActorPath, with answer: PartitionAnswer, into effects: inout Effects) {
        guard let pending = self.repairs.removeValue(forKey: path) else { return }
        if answer == .repaired, let slot = self.slots[path], slot.pausedUntil != nil { slot.endPause() }
        effects.put(.answer(pending.requester, answer))
        self.ring.add(path, class: 1)
    }

    func tellWatchers(of path: ActorPath, into effects: inout Effects) {
        if !self.watched.isEmpty, self.watched.contains(path) { effects.put(.noted(.changed(path))) }
    }
}
