internal import Logging
internal import MeshAPI
internal import MeshCore
internal import MeshMembership
internal import MeshRuntime
internal import Synchronization

/// Notices when the mesh's time jumps, also between two starts of the node, and limits the harm.
///
/// After a jump forward it sets `MeshTime.deletionHold`, and after a jump back it has the schedules follow.
/// All times are in milliseconds.
final class ClockJumps: Sendable {
    private static let day: Int64 = 86_400_000
    /// NTP makes smaller steps than this.
    private static let jumpMin: Int64 = 60_000
    /// A start cannot tell a clock that is ahead from a time without power, so it counts only a long gap as a jump.
    private static let gapMin = 2 * day
    /// The least hold after such a gap. Renewing all of it would keep a machine that runs once a week from ever deleting.
    private static let gapHoldMin: Int64 = 3_600_000
    /// The time is saved when it differs by so much from the saved one.
    private static let saveDistance: Int64 = 60_000
    /// The seconds of the latest jump, which are negative for a jump back.
    private static let key = AdvertisedField.prefix + "clock_jump"

    private struct State {
        var origin: Int64?
        /// The time that was last saved, or is about to be. Nil if the node has never saved one.
        var saved: Int64?
        /// The latest jump, and the uptime until which `status` warns of it.
        var jump: (by: Int64, end: Int64) = (0, 0)
        /// The uptime until which nothing is deleted for its age.
        var holdEnd: Int64 = 0
    }

    /// Yields after each jump back.
    let setbacks: AsyncStream<Void>
    private let setBack: AsyncStream<Void>.Continuation
    private let saves = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    private let directory: DataDirectory
    private let state: Mutex<State>

    init(directory: DataDirectory) {
        self.directory = directory
        (self.setbacks, self.setBack) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
        // A time that was saved without a hold may be much older than the data.
        let saved = directory.savedHold == nil ? nil : directory.savedTime
        let hold = min(directory.savedHold ?? 0, Self.day)
        self.state = Mutex(State(saved: saved, holdEnd: MeshTime.uptime + hold))
        // Until the members agree on a time, the node uses its own clock.
        let isAhead = saved.map { Int64(systemWallClock()) - $0 >= Self.gapMin } ?? false
        MeshTime.deletionHold = UInt64(isAhead ? Self.day : hold)
    }

    /// Makes this the origin of the mesh's time. Deletions are held before anything can read a later time.
    func adopt(_ origin: Int64) {
        let uptime = MeshTime.uptime
        let now = origin + uptime
        let jump = self.state.withLock { state in
            var jump = state.origin.map { origin - $0 } ?? state.saved.map { now - $0 } ?? 0
            if abs(jump) < Self.jumpMin || state.origin == nil && 0..<Self.gapMin ~= jump { jump = 0 }
            let isAnotherGap = state.origin == nil && jump > 0 && state.holdEnd > uptime
            let end = isAnotherGap ? max(state.holdEnd, uptime + Self.gapHoldMin) : uptime + min(abs(jump), Self.day)
            if jump != 0 { state.jump = (jump, end) }
            if jump > 0 { state.holdEnd = max(state.holdEnd, end) }
            MeshTime.deletionHold = UInt64(clamping: state.holdEnd - uptime)
            MeshTime.origin = origin
            state.origin = origin
            if abs(now - (state.saved ?? 0)) >= Self.saveDistance {
                state.saved = now
                self.saves.continuation.yield()
            }
            return jump
        }
        if jump < 0 { self.setBack.yield() }
        guard jump != 0 else { return }
        let warning = Self.warning(seconds: jump / 1_000)
        Logger(label: "clock").warning("\(warning.text)", metadata: ["hint": "\(warning.fix)"])
    }

    /// Until the task is cancelled.
    func keepSaving() async {
        for await _ in self.saves.stream {
            // On a thread, since the disk may hang. One that fails is reported elsewhere.
            _ = await onThread(within: .milliseconds(Self.day)) { [directory = self.directory] in
                // A start that finds the time after a jump must find the hold too.
                let now = Int64(wallClock())
                try? directory.save(hold: Int64(MeshTime.deletionHold))
                try? directory.save(time: now)
            }
        }
    }

    var field: Label? {
        let jump = self.state.withLock { $0.jump }
        return MeshTime.uptime < jump.end ? Label(Self.key, "\(jump.by / 1_000)") : nil
    }

    /// A member that returns after a long absence sees a jump too, so it takes most of them for a warning.
    func warnings(among servers: [Member], local: NodeID) -> [Warning] {
        let alive = servers.filter { $0.state == .alive }
        let jumps = alive.compactMap { member in
            let field = member.description.id == local ? self.field : member.capabilities.first { $0.key == Self.key }
            return field.flatMap { Int64($0.value) }
        }
        return 2 * jumps.count > alive.count ? jumps.prefix(1).map(Self.warning) : []
    }

    private static func warning(seconds: Int64) -> Warning {
        let amount = Human.duration(seconds: abs(Double(seconds)))
        guard seconds > 0 else {
            return Warning(
                "the mesh's clock has gone back by \(amount), to a time before its newest data",
                fix: "if the time is wrong, synchronize the members' clocks with NTP; schedules follow by themselves")
        }
        return Warning(
            "the mesh's clock has jumped forward by \(amount), or its nodes were off for so long; "
                + "no run or session is deleted for its age while this warning lasts",
            fix: "if the time is wrong, synchronize the members' clocks with NTP now")
    }
}
