internal import MeshCore
internal import MeshRaft

// No dead letter is dropped. An actor that finds no room for one pauses, and its message stays in the mailbox.
extension PartitionLead {
    private static let fullPause = Duration.seconds(5)

    /// Makes the message of a failed turn a dead letter, now or once there is room.
    mutating func keep(
        _ source: TurnSource, at path: ActorPath, _ error: MeshError, isUnheardError: Bool, pause: Duration = .zero,
        over state: PartitionState, at now: Instant
    ) {
        if self.hasRoomForDeadLetter(of: path, over: state, at: now) {
            self.fail(source, at: path, error, .keptDeadLetter, pause: pause, isUnheardError: isUnheardError, at: now)
        } else if case .waiting(let message) = source {
            self.slots[path]?.isGivenBack = true
            self.slots[path]?.unburied = (message.offset, error, isUnheardError)
            // The next leader must not run it again, unless its turns can have no effect outside the log.
            guard let kind = self.slots[path]?.kind, !kind.isInline, !kind.retry.isTransactional,
                self.kinds.supportsCurrentFormats
            else { return self.giveBack(message, at: path) }
            self.fail(source, at: path, error, .unburied, pause: .zero, at: now)
        } else {
            // The message must enter the mailbox first. Its turn was inline, so another try repeats no effect.
            self.fail(source, at: path, error, .retry(after: 0, isError: true), pause: pause, at: now)
        }
    }

    /// Makes a waiting message a dead letter, and tells its sender. Returns false if there is no room.
    @discardableResult
    mutating func bury(
        _ message: MailboxTail.Waiting, of path: ActorPath, _ error: MeshError, over state: PartitionState,
        at now: Instant
    ) -> Bool {
        guard self.hasRoomForDeadLetter(of: path, over: state, at: now) else { return false }
        self.giveUp(message, of: path, error, .keptDeadLetter)
        return true
    }

    /// Learns of the message that an earlier leader has found no room for. The log does not keep its error.
    func recallUnburied(_ slot: LeadSlot, in record: ActorRecord?) {
        guard let trial = record?.trials.first(where: \.isUnburied), slot.unburied == nil, !slot.ignoresUnburied
        else { return }
        let error = MeshError(
            .handlerFailed, "the message has failed under an earlier leader, while the dead letters were full",
            hint: "it is a dead letter now; 'meshnode logs --all' may say why", accepted: .yes)
        slot.unburied = (trial.offset, error, isUnheardError: false)
    }

    /// A message that has found no room does not run again. Returns whether it keeps the actor from its next turn.
    mutating func buryIfUnburied(
        _ next: MailboxOffset?, at path: ActorPath, over state: PartitionState, at now: Instant
    )
        -> Bool
    {
        guard let slot = self.slots[path], let unburied = slot.unburied,
            state.actor(path)?.contains(unburied.offset) == true
        else { return false }
        // A more urgent message waits too, since its failure would take this one's place.
        guard self.hasRoomForDeadLetter(of: path, over: state, at: now) else { return true }
        guard unburied.offset == next, let message = slot.tail.body(of: unburied.offset) else { return false }
        (slot.unburied, slot.obstacle) = (nil, nil)
        self.withTail(of: path) { _ = $0.take(message.offset) }
        self.keep(
            .waiting(message), at: path, unburied.error, isUnheardError: unburied.isUnheardError, over: state, at: now)
        return true
    }

    /// Adds to a purge the messages that close its letters' callbacks. Their actors' records would otherwise stay.
    mutating func closingCallbacks(in command: DeadLetterCommand, over state: PartitionState) -> DeadLetterCommand {
        guard case .purge(let numbers) = command else { return command }
        var holding: [UInt64] = []
        var closings: [OutgoingLetter] = []
        for number in numbers where !holding.contains(number) {
            guard let held = state.deadLetters.find(number)?.heldCallback else { continue }
            let envelope = Envelope(closingCallbackOf: held.life, id: MessageID(using: &self.random))
            holding.append(number)
            closings.append(OutgoingLetter(to: self.placement.partition(of: held.path), Letter(held.path, envelope)))
        }
        return closings.isEmpty ? command : .purgeClosing(holding + numbers.filter { !holding.contains($0) }, closings)
    }

    /// Pauses the actor if there is none.
    private mutating func hasRoomForDeadLetter(of path: ActorPath, over state: PartitionState, at now: Instant) -> Bool
    {
        if state.deadLetters.hasRoomToKeep(for: path, by: state.rules) { return true }
        self.slots[path]?.obstacle =
            "the dead letters of \(self.partition) are full; replay or purge some with 'meshnode deadletters'"
        if self.slots[path]?.pausedUntil.map({ $0 <= now }) ?? true { self.pause(path, until: now + Self.fullPause) }
        return false
    }
}
