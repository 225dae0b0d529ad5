/// A way that a message to an actor with methods can take. Runs count them, so that a test can demand each.
public enum MethodPath: String, CaseIterable, Sendable {
    /// A call and its turn were one command: without protection, with a key, or with a session.
    case earlyCall, earlyCallWithKey, earlyCallWithSession
    /// A call was stored after its turn had been ordered.
    case callStoredLate
    case keyRepeated
    /// A program got a turn behind a running one.
    case turnAhead
    /// A turn was ordered behind one that was reported and not committed.
    case turnBeforeCommit
    /// A program dropped the turns behind a fault.
    case turnsDropped
    /// A turn has appended to a ledger, and was never committed.
    case turnDiscarded
    /// One leader has ordered a turn, and a later one has committed it.
    case turnTakenOver
    case read, readAhead, migration
    case refusal, retry, deadLetter, expiry
    case credit, tick
    /// A turn has changed the timer while its tick was in the mailbox.
    case tickCanceled
    /// A leader was killed or cut off just after it had ordered a turn ahead.
    case leaderLost
}
