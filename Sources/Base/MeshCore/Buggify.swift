/// Forces paths that are right and rare, so that a simulation takes them often (Zhou et al., *FoundationDB*, SIGMOD 2021, §4).
///
/// Whatever happens at a point may happen by itself, so no invariant may break by it. In the daemon all points are off, and no
/// configuration reaches them.
public struct Buggify: Sendable {
    public enum Point: UInt8, Sendable, CaseIterable {
        /// The log takes nothing, as if too much were uncommitted.
        case proposalRefused
        /// A leader has no lease, and must ask a quorum before it reads or has a program run.
        case leaseLapsed
        /// Raft hears that entries are applied only when the disk has the state.
        case applyWaitsForDisk
        /// A leader that does not serve yet has no room for one more request.
        case earlyRequestSentAway
        /// A shard is too late for a heartbeat of its node.
        case heartbeatMissed
        /// An idle activation has to give up its place.
        case idleActivationEvicted
        /// A busy one has to, with turns that are not applied yet.
        case busyActivationEvicted
        /// A program has to give its room to another after its turn.
        case programEvicted
    }

    public static let off = Buggify([], until: Instant(nanoseconds: 0))

    private let points: UInt32
    private let end: Instant

    public init(_ points: some Sequence<Point>, until end: Instant) {
        self.points = points.reduce(0) { $0 | 1 << $1.rawValue }
        self.end = end
    }

    /// At one instant in sixteen, if the point is on. A function of its arguments: to ask changes nothing.
    public func forces(_ point: Point, at now: Instant) -> Bool {
        self.points & 1 << point.rawValue != 0 && now < self.end
            && mix(now.nanoseconds, UInt64(point.rawValue)) % 16 == 0
    }
}
