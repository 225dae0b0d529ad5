/// What nodes of one mesh must have in common: the layout of datagrams, of streams and of the frames in them.
///
/// Raised when a node that does not know the change would do harm, or come to harm, among those that do: then neither side
/// takes the other for a member. In 1 each message had one copy; 2 did not know what actors call the messages that they send, and
/// would have skipped log entries that tell it; 3 knew no batches, and told pauses by wall clocks; 4 did not say for how long a
/// voter is bound, and could not read who does; 5 forgot idempotency keys at other times, took deadlines between partitions for times
/// of its own clock, and could not read how full a mailbox is.
///
/// Versions 7 to 13 have the layouts of 6, and add the `MeshVersion` of the same name. A node speaks an older version until
/// its mesh uses what a newer one adds.
public enum ProtocolVersion {
    public static let extensions: UInt8 = 7
    public static let partitionKeys: UInt8 = 8
    public static let thirdRunFormat: UInt8 = 9
    public static let fourthRunFormat: UInt8 = 10
    public static let fifthRunFormat: UInt8 = 11
    public static let sixthRunFormat: UInt8 = 12
    public static let reliableActors: UInt8 = 13
    public static let current = Self.reliableActors
    public static let spoken: ClosedRange<UInt8> = 6...current
}
