/// What a run amounted to.
public struct Counters: Sendable {
    public var events = 0
    public var datagrams = 0
    public var datagramBytes = 0
    public var frameBytes = 0
    public var changes = 0
    public var userEvents = 0
}
