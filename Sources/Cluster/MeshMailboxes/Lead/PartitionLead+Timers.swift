internal import MeshCore

// Connects the lead to its `TimerWatch`.
extension PartitionLead {
    var mayFireTimers: Bool { self.mayBeginTurns && !self.kinds.isPaused }

    /// The node's own actors expect stale ticks, so their timers need no record of them.
    func tracksTicks(of kind: ActorKind) -> Bool { !kind.isInline && !kind.isSystem }

    mutating func stepTimers(_ input: TimerWatch.Input, at now: Instant, into effects: inout Effects) {
        var wanted: [TimerWatch.Effect] = []
        self.timers.step(input, at: now, into: &wanted)
        for effect in wanted {
            switch effect {
            case .read(let read): self.questions.read([read], for: .timers, into: &effects)
            case .propose(var fired):
                // An actor without a definition is a user's.
                if self.tracksTicks(of: (try? self.kinds.kind(of: fired.path)) ?? ActorKind(isInline: false)) {
                    fired.effect = .track
                }
                self.entries.gather(.timer(fired))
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
