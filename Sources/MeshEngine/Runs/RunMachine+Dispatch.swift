internal import MeshAPI
internal import MeshCore

// How a run gets through its gates, and then to an attempt.
extension RunMachine {
    /// A run that sleeps for less keeps its place in `max_concurrency`, so that short pauses can pace an agent.
    private static let shortSleepMax: UInt64 = 10_000

    mutating func enterNextGate() {
        guard let open = self.record.open else { return }
        if let gate = open.awaitedGate, let path = gate.actor {
            let rank = GateLanes.Rank(priority: self.record.tags?.priority, owner: self.record.owner)
            let command = GateActor.Command.enter(
                run: self.turn.runID, capacity: gate.capacity, rank: gate.isSession ? nil : rank, rejects: gate.rejects,
                user: gate.isSession ? self.record.endUser : nil, owner: gate.isSession ? self.record.owner : nil)
            return self.turn.tell(path, command)
        }
        if self.record.parent == nil { self.startTimeout() }
        self.dispatch()
    }

    mutating func admitted(by path: String, history: Int) {
        // A client's request to enter may reach the gate after the run has left it.
        guard let open = self.record.open else { return self.turn.leave(Gate(path: path, capacity: 1)) }
        if open.place == .requested, open.gates.last?.path == path {
            self.record.open?.place = nil
            if open.isParked { self.dispatch() }
            return
        }
        guard open.awaitedGate?.path == path else { return }
        let visible = min(history, self.record.history ?? history)
        if open.admitted == 0 { self.record.open?.history = visible }
        self.record.open?.admitted += 1
        self.enterNextGate()
    }

    /// A parked run gives up its place in `max_concurrency` unless it waits for work, or only for a moment.
    mutating func releasePlace() {
        guard let open = self.record.open, open.isParked, open.isScheduled == true, open.place == nil,
            let limit = open.gates.last, !limit.isSession, limit.isKept != true
        else { return }
        let onlySleeps = open.waits.values.allSatisfy { $0 == .timer }
        guard
            open.questions != nil || open.stall != nil || open.receivers != nil
                || onlySleeps && open.sleepEnd ?? 0 > self.turn.now + Self.shortSleepMax
        else { return }
        self.record.open?.place = .released
        self.turn.leave(limit)
    }

    /// Makes the run wait for an attempt. Any earlier attempt is stale from now on.
    mutating func dispatch(after milliseconds: UInt64 = 0) {
        guard var open = self.record.open else { return }
        open.dispatch += 1
        open.claim = nil
        open.isParked = false
        if self.engine.mesh.usesPartitionKeys { open.isScheduled = true }
        open.due = milliseconds > 0 ? self.turn.now + milliseconds : nil
        self.record.open = open
        if open.isScheduled != true { self.askAttemptActor(after: milliseconds) }
    }

    /// After an attempt that was interrupted. The pause grows while attempts record nothing.
    mutating func dispatchAgain() {
        let failures = self.record.open?.failures ?? 0
        self.dispatch(after: UInt64(max(0, failures - 1)) * self.settings.retryPause.wholeMilliseconds)
    }

    /// Tells the attempt that something has changed, or gets one for a parked run. `end` is all that has changed.
    mutating func wake(with end: StepEnd? = nil) {
        guard let open = self.record.open, open.hold == nil else { return }
        if let claim = open.claim {
            let lines = end.flatMap { open.isScheduled == true && $0.blob == nil ? [JSON.encode($0)] : nil }
            return self.turn.notify(claim.host, of: .attempt(self.turn.runID), lines: lines ?? [])
        }
        guard open.isParked else { return }
        // A run that is stopping executes no step, and needs no place.
        guard open.place != nil, open.stop == nil else { return self.dispatch() }
        guard open.place == .released, let limit = open.gates.last, let path = limit.actor else { return }
        self.record.open?.place = .requested
        self.turn.tell(path, GateActor.Command.enter(run: self.turn.runID, capacity: limit.capacity, returns: true))
    }
}
