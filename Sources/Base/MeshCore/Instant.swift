/// A point on the monotonic clock of one node, in nanoseconds since an origin that only that node knows.
///
/// Core types never read a clock: the driver passes the instant in, so the simulator can pass any other.
public struct Instant: Hashable, Comparable, Sendable {
    public var nanoseconds: UInt64

    @inlinable public init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }

    public static let distantFuture = Instant(nanoseconds: .max)

    @inlinable public static func < (left: Instant, right: Instant) -> Bool { left.nanoseconds < right.nanoseconds }

    /// Saturates at both ends: a deadline far away stays far away.
    public static func + (instant: Instant, duration: Duration) -> Instant {
        let offset = duration.nanoseconds
        if offset < 0 {
            let (value, overflow) = instant.nanoseconds.subtractingReportingOverflow(offset.magnitude)
            return Instant(nanoseconds: overflow ? 0 : value)
        }
        let (value, overflow) = instant.nanoseconds.addingReportingOverflow(UInt64(offset))
        return Instant(nanoseconds: overflow ? .max : value)
    }

    public static func - (left: Instant, right: Instant) -> Duration {
        left >= right
            ? .nanoseconds(Int64(clamping: left.nanoseconds - right.nanoseconds))
            : .nanoseconds(-Int64(clamping: right.nanoseconds - left.nanoseconds))
    }
}

extension Duration {
    /// Beside the standard library's, which asks at run time what it multiplies with.
    public static func * (duration: Duration, count: Int) -> Duration {
        .nanoseconds(duration.nanoseconds * Int64(count))
    }

    /// Whole nanoseconds, clamped to what 64 bits hold (292 years).
    public var nanoseconds: Int64 {
        // Up to two hours, as most are, without dividing 128 bits: 10^9 is 2^9 × 5^9.
        if let short = UInt64(exactly: self.attoseconds >> 9) { return Int64(short / 1_953_125) }
        if let short = UInt64(exactly: self.attoseconds.magnitude >> 9) { return -Int64(short / 1_953_125) }
        let (seconds, attoseconds) = self.components
        let (scaled, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        if overflow { return seconds < 0 ? .min : .max }
        return scaled.addingReportingOverflow(attoseconds / 1_000_000_000).partialValue
    }

    /// Seconds as a number for people and metrics; decides nothing.
    public var inSeconds: Double { Double(self.nanoseconds) / 1e9 }
}
