/// A planted bug in partitions, which proves that the simulator would notice it. Only tests and `meshsim` set one.
public enum PartitionFlaw: String, Sendable, CaseIterable {
    // Flaws in the partition's state.
    /// A turn commits whatever its token, number and version.
    case staleTurnApplied
    /// A reentrant turn that was applied is applied again when it comes again.
    case reentrantTurnRepeated
    /// A new grant keeps the token of the one before.
    case tokenReused
    /// The message of a combined command goes with its turn, if that is refused.
    case messageGoesWithTurn
    /// Sessions are not among what a replica has in memory after its start or a snapshot.
    case sessionsForgotten
    /// Idempotency keys on the disk are not looked at.
    case keysForgotten
    /// A message with a lower number than its slot's counts as new.
    case lateCopyTaken
    /// The outcome of an earlier message goes into the record of its slot's latest one.
    case slotOverwritten
    /// A replica that has restarted takes the slots on its disk for unused.
    case slotsForgotten
    /// A message with a slot is not compared with the keys from before the version gate.
    case keysBeforeSlotsIgnored
    /// A message whose router had not heard of the version gate is not compared with its slot.
    case slotNotRequired
    /// A turn that is refused has used up numbers of the outbox.
    case numbersBeforeApply
    /// What was delivered before is taken again.
    case repeatsTaken
    /// A timer that has fired stays armed.
    case timersStayArmed
    /// A change of a timer leaves its tick in the mailbox.
    case canceledTickKept
    /// Log time follows the wall clock of whoever leads.
    case timeJumps
    /// The bytes of a message that has expired or become a dead letter stay in the partition's totals.
    case failedBytesCounted

    // Flaws in the leader.
    /// A message is acknowledged when it is taken.
    case acknowledgedBeforeCommit
    /// Turns that only read are answered without a lease or a round.
    case readsUnconfirmed
    /// A reply leaves before the turn that it came from is applied.
    case answeredBeforeCommit
    /// A message that failed and is tried again is overtaken by those behind it.
    case failureOvertaken
    /// Whatever a destination answers, it has what was delivered.
    case deliveredUnheard
    /// Who repeats a call under its key is told that time is up when that of the first try is.
    case repetitionExpiresWithFirst
    /// A read-only method does not wait for the messages in the mailbox.
    case readOvertakesSends
    /// A turn's read of rows does not wait until the turns before it are applied.
    case rowsReadEarly
    /// The named timers of a destroyed actor stay armed.
    case timersOutliveActor
    /// A callback that waits behind the end of its life goes to the next one.
    case callbackReachesNewLife
    /// A send is stored before the earlier calls that the log does not have yet.
    case sendOvertakesCalls
    /// The turns that were ordered behind a fault are committed.
    case turnsKeptAfterFault
    /// A call whose key is on the disk runs before it is stored.
    case knownKeyRunsEarly
    /// A call that a worker has seen can be reported as not accepted.
    case seenCallDenied

    // Flaws in the followers of events.
    /// News that follows lost news is passed on without a read.
    case lostEventsSkipped

    // Flaws in the hosts.
    /// A piece of a state that came twice counts for one that was lost.
    case piecesCountedTwice
    /// A new leader takes over a turn that was built on uncommitted turns.
    case uncommittedTurnTakenOver

    // Flaws in the placement of replicas.
    /// A member counts as without replicas once none is wanted on it, although it still has some.
    case handoverCutShort
    /// A member without replicas gets a vote in the meta group.
    case everyMemberVotes
}
