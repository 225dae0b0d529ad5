/// Chooses a node's time from the clocks of several members, so that one wrong clock cannot move it.
///
/// A clock is given by its origin: the time that it would have shown when this node's monotonic clock began, in
/// milliseconds since 1970. The origin changes only when the clock is set. A reading is a range, because it takes time.
package struct ClockAgreement: Sendable {
    package typealias Reading = ClosedRange<Int64>

    /// A node's own clock counts as right within so many milliseconds, and is then preferred: it has no network's noise.
    package static let tolerance: Int64 = 200

    /// The origin of the agreed time. Nil until the clocks have agreed on one.
    package private(set) var origin: Int64?

    package init(origin: Int64? = nil) { self.origin = origin }

    /// For nodes that start with clocks of which no two agree. A clock that is before `floor`, a time that the mesh has
    /// already seen, is wrong. Of the others the earliest does least harm, since it makes nothing fire or expire early.
    package init(choosingAmong clocks: [Reading], floor: Int64) {
        let origins = clocks.map(\.lowerBound).sorted()
        self.origin = origins.first { $0 >= floor } ?? origins.last
    }

    /// Takes the median. Two clocks that differ decide nothing, so the time then goes on as before, as it does without peers.
    package mutating func compare(own: Reading, peers: [Reading]) {
        guard !peers.isEmpty else { return }
        let before = self.origin ?? own.lowerBound
        let origins = ([own] + peers).map { $0.nearest(to: before) }.sorted()
        let middle = origins[(origins.count - 1) / 2]...origins[origins.count / 2]
        guard self.origin != nil || middle.upperBound - middle.lowerBound <= Self.tolerance else { return }
        let median = middle.nearest(to: before)
        let mine = own.nearest(to: median)
        // Against all of the middle, or a clock that runs fast would take the time with it in small steps.
        let isRight = max(abs(mine - middle.lowerBound), abs(mine - middle.upperBound)) <= Self.tolerance
        self.origin = isRight ? mine : median
    }

    /// By how many milliseconds a clock is ahead of the agreed time.
    package func error(of clock: Reading) -> Int64 { self.origin.map { clock.nearest(to: $0) - $0 } ?? 0 }
}

extension ClosedRange {
    fileprivate func nearest(to value: Bound) -> Bound { Swift.min(Swift.max(value, self.lowerBound), self.upperBound) }
}
