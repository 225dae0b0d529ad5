internal import MeshCore
internal import MeshRaft

// Reports of turns are taken in the order of the turns. A turn that goes wrong discards those that were ordered behind it.
extension PartitionLead {
    mutating func reported(
        _ report: TurnReport, over state: PartitionState, in context: LeadContext, into effects: inout Effects
    ) {
        if self.takePiece(report) { return self.hosts.step(.renewed, of: report.activation, at: context.now) }
        guard let path = self.activations[report.activation], let slot = self.slots[path],
            case .live(var activation) = slot.phase, slot.running.note(report)
        else { return }
        if activation.state != nil {
            // The host has it, and changes it from now on.
            activation.state = nil
            slot.phase = .live(activation)
        }
        slot.obstacle = nil
        self.endBacklog(of: slot)
        if !activation.kind.isInline {
            self.hosts.step(slot.running.awaited == nil ? .reported : .renewed, of: activation.id, at: context.now)
        }
        self.takeEnds(of: path, slot, over: state, in: context, into: &effects)
        self.lineUp(path, over: state)
    }

    /// Acts on the reported ends, in the order of their turns.
    mutating func takeEnds(
        of path: ActorPath, _ slot: LeadSlot, over state: PartitionState, in context: LeadContext,
        into effects: inout Effects
    ) {
        defer { self.startReads(of: path, slot, over: state, into: &effects) }
        while let running = slot.running.first, let end = running.end, !running.isStoring,
            let kind = slot.activation?.kind
        {
            if self.awaitsTimerLookup(for: end, of: path, slot, over: state, into: &effects) { return }
            // The rules for faults are those of stored messages.
            if !kind.isInline, running.unstored != nil, self.isFault(end, of: running.source, at: path, over: state) {
                return self.storeCalls(of: path, slot)
            }
            if self.prepares(running, at: path, slot, over: state, in: context, into: &effects) { return }
            slot.preparation?.pieces[running.number] = nil
            slot.running.removeFirst()
            self.capacity.endTurn(isInline: kind.isInline, waking: &self.ring)
            let isValid = self.take(end, of: running, at: path, over: state, in: context, into: &effects)
            slot.timerLookup = nil
            if isValid {
                (slot.postponements, slot.lastBacklog) = (0, nil)
                slot.overrun.noteTurn(taking: context.now - slot.turnBegan)
            }
            guard kind.methods != nil else { continue }
            let isQuick = isValid && running.isMethod && context.now - slot.turnBegan < self.limits.quickTurn
            slot.running.resize(afterQuickTurn: isQuick, upTo: self.limits.windowMax)
            slot.storeAt = context.now + self.limits.unstoredMax
            guard let next = slot.running.first else { return }
            slot.turnBegan = context.now
            var followsFault = !isValid
            if self.limits.planted(.turnsKeptAfterFault) { followsFault = false }
            if followsFault || self.isOutdated(next, slot, state.actor(path), in: context) {
                self.discardRunning(of: path, isCharged: end.isCharged, into: &effects)
            }
        }
    }

    private func isFault(
        _ end: TurnReport.End, of source: TurnSource, at path: ActorPath, over state: PartitionState
    ) -> Bool {
        guard case .finished(let result) = end else { return !end.letsLaterTurnsRun }
        return self.complaint(about: result, from: source, of: path, over: state) != nil
    }

    /// A turn that was ordered ahead would not begin now: its deadline has passed, or a more urgent message has come
    /// during a long wait.
    private func isOutdated(
        _ running: TurnPipeline.Running, _ slot: LeadSlot, _ record: ActorRecord?, in context: LeadContext
    ) -> Bool {
        let envelope = running.source.envelope
        return envelope.message.isExpired(at: context.wall)
            || context.now - running.orderedAt > self.limits.unstoredMax
                && slot.tail.next(in: record)?.priority ?? .low < envelope.priority
    }
}

extension TurnReport.End {
    /// The next grant counts against the message of this turn.
    fileprivate var isCharged: Bool { if case .failed(let failure, _) = self { failure.endsActivation } else { false } }
}
