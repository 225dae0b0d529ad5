internal import MeshRuns
internal import MeshStore

/// Measures an agent's own timeout, in milliseconds. A stored format, like `JournalEntry`.
struct RunClock: Codable, Sendable {
    private static let timer = "clock"

    let limit: UInt64
    private var used: UInt64 = 0
    /// Nil while it stands still.
    private(set) var since: UInt64?

    private enum CodingKeys: String, CodingKey { case limit, used, since }

    init(limit: UInt64) { self.limit = limit }

    init(limit: UInt64, left: UInt64) { (self.limit, self.used) = (limit, limit - min(limit, left)) }

    func left(at now: UInt64) -> UInt64 { self.limit - min(self.limit, self.used + now - min(now, self.since ?? now)) }

    mutating func set(isRunning: Bool, in turn: inout ActorTurn) {
        guard isRunning != (self.since != nil) else { return }
        let left = self.left(at: turn.now)
        self.used = self.limit - left
        self.since = isRunning ? turn.now : nil
        guard isRunning else { return turn.cancelTimer(Self.timer) }
        turn.setTimer(Self.timer, after: left, RunActor.Command.clockRanOut)
    }
}

extension OpenRun {
    /// It waits for a provider or in a paused queue, or a descendant does.
    package var isThrottled: Bool {
        self.providers != nil || !self.waits.throttled.isEmpty || self.waits.wasPaused == true
    }

    /// The clock stands still while the run waits in a queue, for a person or for a provider.
    mutating func updateClock(in turn: inout ActorTurn) {
        let isActive = self.claim != nil || self.isParked && self.awaitedGate == nil
        let isRunning = isActive && self.questions == nil && !self.isThrottled && self.ending == nil
        self.clock?.set(isRunning: isRunning, in: &turn)
    }

    /// Lets the clock measure what is left of the call's timeout.
    mutating func moveTimeoutToClock(in turn: inout ActorTurn) {
        guard let timeout = self.timeout.take(), let due = timeout.due else { return }
        turn.cancelTimer("timeout")
        let left = self.questions == nil ? due - min(due, turn.now) : timeout.left ?? timeout.limit
        guard left < self.clock?.left(at: turn.now) ?? .max else { return }
        self.clock?.set(isRunning: false, in: &turn)
        self.clock = RunClock(limit: timeout.limit, left: left)
    }
}

extension RunRequest {
    mutating func applyTimeout(of call: ChildCall, by parent: RunRecord) {
        self.timeout = [self.timeout, call.timeout?.timerMilliseconds].compactMap(\.self).min()
        if call.isTimeoutDefault { self.parent?.hasDefaultTimeout = true }
        if parent.open?.clock != nil || parent.parent?.hasDefaultTimeout ?? parent.parent?.isTimed == true {
            self.parent?.isTimed = true
        }
    }
}
