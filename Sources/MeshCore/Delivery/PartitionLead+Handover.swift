// Handovers for balance. They can wait, so they never cost a turn.
extension PartitionLead {
    /// A message that expires this soon may be expired before the next leader orders its turn.
    private static let handoverMilliseconds: UInt64 = 2_000

    mutating func drainIfIdle(by deadline: Instant) {
        // A drain in progress is more urgent, and its end is reported.
        if case .draining(_, isDone: false) = self.phase { return }
        self.drain(by: deadline, isLast: false)
        self.sparesTurns = true
    }

    /// Returns true once the drain can go on without ending a turn. At the deadline it gives the drain up.
    mutating func awaitTurns(over state: PartitionState, in context: LeadContext, into effects: inout Effects) -> Bool {
        guard case .draining(let deadline, isDone: false) = self.phase,
            self.wouldLoseWork(over: state, at: context.wall)
        else { return true }
        if deadline <= context.now {
            self.resume()
            effects.put(.declined)
        }
        return false
    }

    public func wouldLoseWork(over state: PartitionState, at wall: UInt64) -> Bool {
        self.activations.values.contains { path in
            guard let activation = self.slots[path]?.activation, !activation.kind.isInline,
                let running = activation.running
            else { return false }
            // The turn of a mobile actor survives only if the next leader orders the same message first.
            guard activation.kind.isMobile, case .waiting(let message) = running.source else { return true }
            return state.actor(path)?.first != message.offset
                || message.envelope.message.isExpired(at: wall + Self.handoverMilliseconds)
        }
    }
}
