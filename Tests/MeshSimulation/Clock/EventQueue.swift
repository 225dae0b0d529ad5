internal import HeapModule

/// What is still to happen, in order of time; what was scheduled first comes first among equals.
public struct EventQueue<Event: Sendable>: Sendable {
    /// Time, order and place in one number, for a heap compares and moves its entries all the time; the events lie still.
    private typealias Entry = UInt128
    private static var placeBits: UInt64 { 26 }
    private static var soonNanoseconds: UInt64 { 5_000_000 }

    /// Most events happen soon after they are scheduled, and need not pass the many that wait for long.
    private var soon = Heap<Entry>()
    private var later = Heap<Entry>()
    private var latestTime: UInt64 = 0
    private var events: [Event?] = []
    /// Places of events that have happened.
    private var free: [Int] = []
    private var scheduled: UInt64 = 0

    public init() {}

    public var count: Int { self.soon.count + self.later.count }
    public var nextTime: VirtualTime? {
        (self.isSoonFirst ? self.soon.min : self.later.min).map { VirtualTime(nanoseconds: UInt64($0 >> 64)) }
    }

    private var isSoonFirst: Bool { self.soon.min ?? .max < self.later.min ?? .max }

    public mutating func schedule(_ event: consuming Event, at time: VirtualTime) {
        self.scheduled += 1 << Self.placeBits
        let place = self.free.popLast() ?? self.events.count
        precondition(place < 1 << Self.placeBits, "\(place) events wait")
        if place == self.events.count { self.events.append(event) } else { self.events[place] = consume event }
        let entry = Entry(time.nanoseconds) << 64 | Entry(self.scheduled | UInt64(place))
        if time.nanoseconds &- self.latestTime < Self.soonNanoseconds {
            self.soon.insert(entry)
        } else {
            self.later.insert(entry)
        }
    }

    public mutating func popFirst() -> (time: VirtualTime, event: Event)? {
        guard let entry = self.isSoonFirst ? self.soon.popMin() : self.later.popMin() else { return nil }
        let place = Int(entry & (1 << Self.placeBits - 1))
        guard let event = self.events[place].take() else { return nil }
        self.free.append(place)
        self.latestTime = UInt64(entry >> 64)
        return (VirtualTime(nanoseconds: self.latestTime), event)
    }
}
