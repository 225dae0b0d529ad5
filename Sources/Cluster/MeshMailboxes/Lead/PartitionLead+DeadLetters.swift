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
            self.giveBack(message, at: path)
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
