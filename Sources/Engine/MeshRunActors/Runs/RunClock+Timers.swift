internal import MeshJournal
internal import MeshStore

extension RunClock {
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
