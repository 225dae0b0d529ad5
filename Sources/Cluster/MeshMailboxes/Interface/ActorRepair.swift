/// What an operator does to one actor. Each ends its activation, cuts off a turn in progress, and ends a pause.
public enum ActorRepair: Sendable {
    /// Commits changes as a turn of their own, if the actor has this version.
    case patch([StateChange], version: UInt64)
    /// Runs this message again. Nil stands for an ephemeral message that is in its turn, and is dropped.
    case retry(MailboxOffset?)
    /// Like `patch`, with timers.
    case importing([StateChange], [TimerChange], version: UInt64)
    /// Makes this message a dead letter. `byteCount` is the size of its stored record.
    case skip(MailboxOffset, Envelope, byteCount: UInt32)
}
