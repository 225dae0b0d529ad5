internal import MeshCore

/// Those that found no room on a host, in the order in which they came.
///
/// Their leaders ask again every second, and do not say when they have found another host. So no room is kept empty for one that
/// was silent while another asked three times, and who stays silent loses its place.
struct RoomLine: Sendable {
    private struct Waiter: Sendable {
        var key: Residences.Key
        var askedAt: Instant
        var askedBefore = Instant(nanoseconds: 0)
    }

    private static let waitLimit = Duration.seconds(5)
    private static let lengthMax = 4_096

    private var waiting: [Waiter] = []

    /// Whether one that asks may have one of the free rooms: not before those who came first. If not, it waits.
    mutating func admits(_ key: Residences.Key, free: Int, at now: Instant) -> Bool {
        self.waiting.removeAll { $0.askedAt + Self.waitLimit <= now }
        guard let place = self.waiting.firstIndex(where: { $0.key == key }) else {
            guard self.waiting.count >= free else { return true }
            if self.waiting.count < Self.lengthMax { self.waiting.append(Waiter(key: key, askedAt: now)) }
            return false
        }
        let own = self.waiting[place]
        guard self.waiting[..<place].count(where: { $0.askedAt >= own.askedBefore }) < free else {
            self.waiting[place] = Waiter(key: key, askedAt: now, askedBefore: own.askedAt)
            return false
        }
        self.waiting.remove(at: place)
        return true
    }

    func isWaiting(at now: Instant) -> Bool { self.waiting.contains { now < $0.askedAt + Self.waitLimit } }
}
