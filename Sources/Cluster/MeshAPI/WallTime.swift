internal import Glibc
internal import MeshCore
internal import MeshMailboxes

/// The system's time, in milliseconds since 1970. It may be wrong, so a node uses it for its log only.
@Sendable public func systemWallClock() -> UInt64 {
    var time = timespec()
    unsafe clock_gettime(CLOCK_REALTIME, &time)
    return UInt64(max(0, time.tv_sec)) * 1000 + UInt64(time.tv_nsec) / 1_000_000
}

/// A time as every log line and event says it: RFC 3339 in UTC with milliseconds, `2026-11-21T12:00:00.123Z`.
///
/// In whole numbers, so that a line has the same time wherever it is read: a fraction of seconds in a `Double` can come out
/// a millisecond less.
public func wallTime(_ milliseconds: UInt64) -> String {
    let seconds = Int(milliseconds / 1000)
    let date = CivilDate(dayNumber: seconds / 86_400)
    return "\(padded(date.year, to: 4))-\(padded(date.month, to: 2))-\(padded(date.day, to: 2))"
        + "T\(timeOfDay(secondsSince1970: seconds)).\(padded(Int(milliseconds % 1000), to: 3))Z"
}

/// The time of day in UTC, as in `08:49:37`.
public func timeOfDay(secondsSince1970 seconds: Int) -> String {
    "\(padded(seconds / 3_600 % 24, to: 2)):\(padded(seconds / 60 % 60, to: 2)):\(padded(seconds % 60, to: 2))"
}

/// With zeros before it.
public func padded(_ number: Int, to width: Int) -> String {
    let digits = String(number)
    return String(repeating: "0", count: max(0, width - digits.count)) + digits
}
