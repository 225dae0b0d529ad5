internal import MeshJournal

/// The recent starts at the gate of a `rate`. A stored format, like `JournalEntry`.
///
/// A run counts from its admission until one period after its first attempt began. So runs that had to wait for a
/// worker cannot exceed the rate when it comes.
package struct RateWindow: Codable, Sendable {
    private struct Group: Codable, Sendable {
        var latest: UInt64
        var count: Int

        private enum CodingKeys: String, CodingKey { case latest, count }
    }

    /// The most admitted runs that have not begun. This and `groupsMax` keep the gate's record small at any rate.
    package static let admittedMax = 256
    private static let groupsMax: UInt64 = 64

    var rate: RunRate
    private var groups: [Group] = []

    private enum CodingKeys: String, CodingKey { case rate, groups }

    init(_ rate: RunRate) { self.rate = rate }

    var room: Int { self.groups.reduce(self.rate.count) { $0 - $1.count } }
    /// When `room` grows next.
    var due: UInt64? { self.groups.first.map { $0.latest + self.rate.period } }

    mutating func countStart(at now: UInt64) {
        let width = self.rate.period / Self.groupsMax
        let joined = self.groups.last.map { $0.latest / width } == now / width ? self.groups.popLast() : nil
        self.groups.append(Group(latest: now, count: (joined?.count ?? 0) + 1))
    }

    /// A start that lies ahead was counted by a clock that has been set back since.
    mutating func advance(to now: UInt64) {
        self.groups = self.groups.filter { $0.latest + self.rate.period > now }
            .map { Group(latest: min($0.latest, now), count: $0.count) }
    }
}
