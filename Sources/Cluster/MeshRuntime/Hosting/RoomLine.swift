internal import DequeModule
internal import MeshCore
internal import MeshMailboxes

/// Those that found no room on a host, in the order in which they came.
///
/// An actor that can run only here is parked: its leader does not ask again until it is woken.
///
/// The leaders of the others ask again every second, and do not say when they have found another host. So no room is kept empty
/// for one that was silent while another asked three times, and who stays silent loses its place. The same holds once a parked
/// actor is woken.
struct RoomLine: Sendable {
    private struct Waiter: Sendable {
        /// Its place in the line.
        var number: Int
        var askedAt: Instant
        var askedBefore = Instant(nanoseconds: 0)
        /// The query for which it was woken.
        var query: ActivationID?

        func isPresent(at now: Instant) -> Bool { now < self.askedAt + RoomLine.waitLimit }
    }

    private static let waitLimit = Duration.seconds(5)
    private static let lengthMax = 4_096

    private var waiting: [Residences.Key: Waiter] = [:]
    /// Each has the latest query of its leader.
    private var parked: [Residences.Key: (number: Int, query: ActivationID)] = [:]
    /// The order of `parked`. It may still have entries of actors that have left.
    private var order: Deque<(number: Int, key: Residences.Key)> = []
    private var lastNumber = 0
    private var sweepAt = Instant(nanoseconds: 0)

    var parkedCount: Int { self.parked.count }

    /// Whether one that asks may have one of the free rooms: not before those who came first. If not, it waits.
    ///
    /// - Parameter query: the query under which it is parked, or nil if its leader asks again by itself.
    mutating func admits(_ key: Residences.Key, free: Int, parkingAs query: ActivationID?, at now: Instant) -> Bool {
        if let before = self.parked.removeValue(forKey: key), let query {
            self.parked[key] = (before.number, query)
            return false
        }
        if self.sweepAt <= now {
            self.waiting = self.waiting.filter { $0.value.isPresent(at: now) }
            self.sweepAt = now + .seconds(1)
        }
        let known = self.waiting.removeValue(forKey: key).flatMap { $0.isPresent(at: now) ? $0 : nil }
        self.lastNumber += 1
        let own = known ?? Waiter(number: self.lastNumber, askedAt: Instant(nanoseconds: 0))
        // Thousands may ask each second, so the count stops as soon as it decides.
        var left = known == nil ? free - self.parked.count : free
        for other in self.waiting.values {
            guard left > 0 else { break }
            if other.number < own.number, other.askedAt >= own.askedBefore, other.isPresent(at: now) { left -= 1 }
        }
        guard left <= 0 else { return true }
        if let query {
            self.parked[key] = (own.number, query)
            if known == nil { self.order.append((own.number, key)) } else { self.order.prepend((own.number, key)) }
        } else if self.waiting.count < Self.lengthMax {
            self.waiting[key] = Waiter(number: own.number, askedAt: now, askedBefore: own.askedAt)
        }
        return false
    }

    /// The first parked actor, if one of the free rooms is left for it. That room is kept until it asks.
    mutating func wakeNext(free: Int, at now: Instant) -> (key: Residences.Key, query: ActivationID)? {
        while free > 0, let (number, key) = self.order.first {
            guard let entry = self.parked[key], entry.number == number else {
                self.order.removeFirst()
                continue
            }
            let ahead = self.waiting.values.count { $0.number < number && $0.isPresent(at: now) }
            guard ahead < free else { return nil }
            self.order.removeFirst()
            self.parked[key] = nil
            self.waiting[key] = Waiter(number: number, askedAt: now, query: entry.query)
            return (key, entry.query)
        }
        return nil
    }

    /// Its leader no longer wants a room for this query.
    mutating func withdraw(_ key: Residences.Key, query: ActivationID) {
        if self.parked[key]?.query == query { self.parked[key] = nil }
        if self.waiting[key]?.query == query { self.waiting[key] = nil }
        if self.parked.isEmpty { self.order = [] }
    }

    func isWaiting(at now: Instant) -> Bool {
        !self.parked.isEmpty || self.waiting.values.contains { $0.isPresent(at: now) }
    }
}
