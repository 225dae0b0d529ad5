internal import MeshCore
internal import MeshRaft

/// Which of the timers that a turn changes are armed. Only the disk has their names.
enum TimerLookup: Sendable {
    case reading(UInt64, names: [String])
    case armed(Set<String>)
}

// An actor at its limit of timers may still replace them.
extension PartitionLead {
    /// Returns whether the end of the oldest turn has to wait for its timers to be looked up.
    mutating func awaitsTimerLookup(
        for end: TurnReport.End, of path: ActorPath, _ slot: LeadSlot, over state: PartitionState,
        into effects: inout Effects
    ) -> Bool {
        if case .reading = slot.timerLookup { return true }
        guard slot.timerLookup == nil, case .finished(let result) = end, result.timers.contains(where: \.isSet),
            result.timers.count <= Turn.timersMax, result.timers.allSatisfy(\.isValid),
            self.timersAtLimit(of: path, over: state) != nil
        else { return false }
        let names = result.timers.map(\.name)
        let reads = names.map { StateRead.key(PartitionKeys.timer(path, .named($0))) }
        slot.timerLookup = .reading(self.questions.read(reads, for: .armed(path), into: &effects), names: names)
        return true
    }

    mutating func lookedUpTimers(
        of path: ActorPath, _ number: UInt64, _ answers: [[StorageEntry]], over state: PartitionState,
        in context: LeadContext, into effects: inout Effects
    ) {
        guard let slot = self.slots[path], case .reading(number, let names) = slot.timerLookup else { return }
        slot.timerLookup = .armed(Set(zip(names, answers).filter { !$1.isEmpty }.map(\.0)))
        self.takeEnds(of: path, slot, over: state, in: context, into: &effects)
        self.lineUp(path, over: state)
    }

    /// Returns what a turn did wrong if it has added to the timers and delayed messages of an actor at its limit.
    func complaint(aboutTimerCount result: TurnResult, of path: ActorPath, over state: PartitionState) -> String? {
        guard let count = self.timersAtLimit(of: path, over: state) else { return nil }
        var before: Set<String> = []
        if case .armed(let names) = self.slots[path]?.timerLookup { before = names }
        var after = before
        for timer in result.timers { if timer.isSet { after.insert(timer.name) } else { after.remove(timer.name) } }
        let delayed = result.letters.count { $0.path == path && $0.notBefore != nil }
        guard after.count + delayed > before.count else { return nil }
        return "added a timer or delayed a message to itself, and \(count) of these wait already, which is its "
            + "mailbox limit; cancel one, or raise that limit"
    }

    private func timersAtLimit(of path: ActorPath, over state: PartitionState) -> Int? {
        let count = Int(clamping: state.actor(path)?.timerCount ?? 0)
        return count >= self.slots[path]?.kind.mailboxLimit ?? ActorKind.mailboxLimitDefault ? count : nil
    }
}
