internal import MeshCore

/// Those that found no room on a host, in the order in which they came.
///
/// Their leaders ask again every second, and do not say when they have found another host. So no room is kept empty for one that
/// was silent while another asked three times, and who stays silent loses its place.
struct RoomLine: Sendable {
    private struct Waiter: Sendable {
        /// Its place in the line.
        var number: Int
        var askedAt: Instant
        var askedBefore = Instant(nanoseconds: 0)

        func isPresent(at now: Instant) -> Bool { now < self.askedAt + RoomLine.waitLimit }
    }

    private static let waitLimit = Duration.seconds(5)
    private static let lengthMax = 4_096

    private var waiting: [Residences.Key: Waiter] = [:]
    private var lastNumber = 0
    private var sweepAt = Instant(nanoseconds: 0)

    /// Whether one that asks may have one of the free rooms: not before those who came first. If not, it waits.
    mutating func admits(_ key: Residences.Key, free: Int, at now: Instant) -> Bool {
        if self.sweepAt <= now {
            self.waiting = self.waiting.filter { $0.value.isPresent(at: now) }
            self.sweepAt = now + .seconds(1)
        }
        let known = self.waiting.removeValue(forKey: key).flatMap { $0.isPresent(at: now) ? $0 : nil }
        self.lastNumber += 1
        let own = known ?? Waiter(number: self.lastNumber, askedAt: Instant(nanoseconds: 0))
        // Thousands may ask each second, so the count stops as soon as it decides.
        var left = free
        for other in self.waiting.values {
            guard left > 0 else { break }
            if other.number < own.number, other.askedAt >= own.askedBefore, other.isPresent(at: now) { left -= 1 }
        }
        guard left <= 0 else { return true }
        if self.waiting.count < Self.lengthMax {
            self.waiting[key] = Waiter(number: own.number, askedAt: now, askedBefore: own.askedAt)
        }
        return false
    }

    func isWaiting(at now: Instant) -> Bool { self.waiting.values.contains { $0.isPresent(at: now) } }
}
