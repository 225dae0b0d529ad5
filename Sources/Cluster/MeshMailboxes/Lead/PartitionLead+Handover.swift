internal import MeshCore
internal import MeshRaft

// Carries out the duties of the lead's `Handover`.
extension PartitionLead {
    /// A message that expires this soon may be expired before the next leader orders its turn.
    private static let handoverMilliseconds: UInt64 = 2_000

    mutating func advanceHandover(over state: PartitionState, in context: LeadContext, into effects: inout Effects) {
        let wouldLoseWork = self.handover.sparesTurns && self.wouldLoseWork(over: state, at: context.wall)
        let duties = self.handover.duties(at: context.now, wouldLoseWork: wouldLoseWork)
        guard !duties.isEmpty else { return }
        if duties.contains(.decline) { effects.put(.declined) }
        // A released grant counts against no message.
        if duties.contains(.releaseLocal) {
            self.releaseActivations(into: &effects) { [host = self.host] in
                !$0.running.isEmpty && $0.activation?.host == host
            }
        }
        guard duties.contains(.drain) else { return }
        for path in self.activations.values.filter({ self.isUnused($0) }).sorted() {
            self.release(path, into: &effects)
        }
        if duties.contains(.releaseRunning) { self.releaseActivations(into: &effects, where: \.isTiedToLeader) }
        guard !self.activations.values.contains(where: { self.slots[$0]?.isTiedToLeader == true }),
            !self.entries.works.contains(where: { $0.actor != nil })
        else { return }
        self.handover.step(.idle)
        effects.put(.drained)
    }

    private mutating func releaseActivations(into effects: inout Effects, where isReleased: (LeadSlot) -> Bool) {
        for path in self.activations.values.sorted() where self.slots[path].map(isReleased) == true {
            self.release(path, into: &effects)
        }
    }

    private func isUnused(_ path: ActorPath) -> Bool {
        guard case .live(let activation) = self.slots[path]?.phase, case .granted = activation.standing else {
            return false
        }
        return activation.orders == 0 && activation.turns == 0 && !activation.kind.isMobile
    }

    public func wouldLoseWork(over state: PartitionState, at wall: UInt64) -> Bool {
        self.activations.values.contains { path in
            guard let slot = self.slots[path], slot.activation?.kind.isInline == false,
                let running = slot.running.first, !running.source.isRead || slot.running.count > 1
            else { return false }
            // The turn of a mobile actor survives only if the next leader orders the same message first.
            guard !slot.isTiedToLeader, case .waiting(let message) = running.source else { return true }
            return state.actor(path)?.first != message.offset
                || message.envelope.message.isExpired(at: wall + Self.handoverMilliseconds)
        }
    }
}

extension LeadSlot {
    /// A running turn would be lost with this leader. The next leader takes over the turn of a mobile actor, if it is
    /// the only one, builds on committed state, and is not a call that the log lacks.
    fileprivate var isTiedToLeader: Bool {
        guard let first = self.running.first else { return false }
        if case .arrival = first.source { return true }
        return self.activation?.kind.isMobile != true || self.running.count > 1 || first.basis != .committed
    }
}
