internal import Glibc
internal import Synchronization

/// The time on which the mesh agrees, in milliseconds since 1970. Every time that is stored or compared comes from here.
///
/// It is the system's time until the node has compared clocks, and outside the daemon.
@Sendable public func wallClock() -> UInt64 {
    MeshTime.origin.map { UInt64(clamping: $0 + MeshTime.uptime) } ?? systemWallClock()
}

/// The agreed time runs on the monotonic clock, so setting the system's clock does not move it. See `ClockAgreement`.
package enum MeshTime {
    private static let stored = Atomic(Int64.min)

    package static var origin: Int64? {
        get { if case let origin = self.stored.load(ordering: .relaxed), origin != .min { origin } else { nil } }
        set { self.stored.store(newValue ?? .min, ordering: .relaxed) }
    }

    private static let holdEnd = Atomic<Int64>(0)

    /// For how many more milliseconds nothing is deleted for its age, because the time has jumped forward.
    package static var deletionHold: UInt64 {
        get { UInt64(clamping: self.holdEnd.load(ordering: .acquiring) - self.uptime) }
        set { self.holdEnd.store(self.uptime + Int64(newValue), ordering: .releasing) }
    }

    /// In milliseconds, including the time for which the machine was suspended.
    package static var uptime: Int64 {
        var time = timespec()
        // The call only fills in `time`.
        unsafe clock_gettime(CLOCK_BOOTTIME, &time)
        return Int64(time.tv_sec) * 1_000 + Int64(time.tv_nsec) / 1_000_000
    }

    package static var systemOrigin: ClockAgreement.Reading {
        let asked = self.uptime
        return self.origin(of: systemWallClock(), readAfter: asked)
    }

    /// By how many milliseconds the system's clock is ahead.
    package static var systemError: Int64 { ClockAgreement(origin: self.origin).error(of: self.systemOrigin) }

    /// The range allows for rounding, which would otherwise move the time back and forth by a millisecond.
    package static func origin(of time: UInt64, readAfter asked: Int64) -> ClockAgreement.Reading {
        let time = Int64(min(time, 1 << 48))
        return (time - self.uptime)...(time - asked + 1)
    }
}
