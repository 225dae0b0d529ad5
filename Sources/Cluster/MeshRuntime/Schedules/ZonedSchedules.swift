internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import Synchronization

/// The schedules of timers, with the time zones of this node.
struct ZonedSchedules: TimerSchedules {
    let installed: InstalledExtensions
    let logger: Logger

    func next(of schedule: String, after wall: UInt64) -> UInt64? {
        guard let zoned = ZonedCron(schedule) else { return WrittenSchedules().next(of: schedule, after: wall) }
        let offsets = try? self.installed.zones.withLock { $0 }.offsets(of: zoned.zone, from: wall)
        if offsets == nil {
            self.logger.error(
                "this node has no data for a timer's zone, so the timer keeps its first offset; install tzdata",
                metadata: ["timezone": "\(zoned.zone)"])
        }
        return zoned.next(after: wall, in: offsets)
    }
}

extension TurnAnswer {
    /// Gives its timers the offsets of their zones.
    mutating func resolveZones(by installed: InstalledExtensions, at wall: UInt64) throws(TurnFailure) {
        for (place, timer) in self.timers.enumerated() {
            guard let zone = timer.zone else { continue }
            do throws(MeshError) {
                self.timers[place].offsets = try installed.zones.withLock { $0 }.offsets(of: zone, from: wall) ?? .utc
            } catch {
                let message = "the timer '\(timer.name)' has an \(error.message)"
                throw .refused(MeshError(.handlerFailed, message, hint: error.hint, accepted: .yes), as: .invalidResult)
            }
        }
    }
}
