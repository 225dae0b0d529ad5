internal import MeshCore

// Connects the lead to its `TimerWatch`.
extension PartitionLead {
    var mayFireTimers: Bool { self.mayBeginTurns && !self.kinds.isPaused }

    mutating func stepTimers(_ input: TimerWatch.Input, at now: Instant, into effects: inout Effects) {
        var wanted: [TimerWatch.Effect] = []
        self.timers.step(input, at: now, into: &wanted)
        for effect in wanted {
            switch effect {
            case .read(let read): self.questions.read([read], for: .timers, into: &effects)
            case .propose(let fired): self.entries.gather(.timer(fired))
            }
        }
    }

    /// A timer's command was applied or refused. A discarded timer belongs to an erasure, which waits for it.
    mutating func settled(_ fired: TimerFired, isApplied: Bool, at now: Instant, into effects: inout Effects) {
        self.stepTimers(isApplied ? .applied(fired) : .refused(fired), at: now, into: &effects)
        guard fired.effect == .discard else { return }
        self.slots[fired.path]?.unapplied -= 1
        self.ring.add(fired.path, class: 1)
    }
}
