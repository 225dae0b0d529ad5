/// What a message asks of the disk. A node that runs out of space refuses the highest demands first.
public enum MessageDemand: Comparable, Sendable {
    /// It reads, cancels or deletes. Such a message is never refused, because it is how an operator makes room.
    case nothing
    /// It continues work that was accepted earlier.
    case progress
    /// It starts or stores something.
    case newWork
}
