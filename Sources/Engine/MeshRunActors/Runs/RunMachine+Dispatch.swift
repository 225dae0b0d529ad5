internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore

// How a run gets through its gates, and then to an attempt. A steering run may instead join its session's running turn.
extension RunMachine {
    /// A run that sleeps for less keeps its slot in `max_concurrency`, so that short pauses can pace an agent.
    private static let shortSleepMax: UInt64 = 10_000

    mutating func enterNextGate() {
        if let gates = self.record.open?.gates, gates.admitted == gates.sessions.count, self.record.attempts == 0,
            let change = LimitChange(of: self.record, on: self.host)
        {
            self.record.open?.gates = change.gates
        }
        guard let open = self.record.open else { return }
        // Only now is the user certain, since a run may get that of its session.
        let gate = open.awaitedGate?.keyed(
            tags: self.record.tags, session: self.record.session, owner: self.record.owner)
        if let gate, let path = gate.actor {
            self.record.open?.gates.all[open.gates.admitted] = gate
            let rank = GateLanes.Rank(priority: self.record.tags?.priority, owner: self.record.owner)
            let command = GateActor.Command.enter(
                run: self.turn.runID, capacity: gate.capacity, rank: gate.isSession ? nil : rank, rejects: gate.rejects,
                user: gate.isSession ? self.record.endUser : nil, owner: gate.isSession ? self.record.owner : nil,
                rate: gate.rate)
            return self.turn.tell(path, command)
        }
        guard open.closing == nil else { return self.dispatchClosing() }
        if self.record.parent == nil || self.record.parent?.hasDefaultTimeout == true { self.startTimeout() }
        self.dispatch()
    }

    mutating func admitted(by path: String, history: Int) {
        // A client's request to enter may reach the gate after the run has left it.
        guard let open = self.record.open else { return self.turn.leave(Gate(path: path, capacity: 1)) }
        if open.gates.absence == .requested, open.gates.limit?.path == path {
            self.record.open?.gates.absence = nil
            if open.isParked { self.dispatch() }
            return
        }
        guard open.awaitedGate?.path == path else {
            // The run has left a limit that has changed, and this admission is of a place that it had there.
            let gate = Gate(path: path, capacity: 1)
            if open.gates.hasChanged == true, !gate.isSession, !self.enteredGates.contains(where: { $0.path == path }) {
                self.turn.leave(gate)
            }
            return
        }
        // The gate may belong to limits that the agent has no more.
        if open.awaitedGate?.isSession == false, self.record.attempts == 0, self.reviewLimits() == .enterGate { return }
        let visible = min(history, self.record.history ?? history)
        if open.gates.admitted == 0 { self.record.open?.gates.history = visible }
        if open.gates.admitted == 0, history > visible, self.record.isAside != true {
            self.record.lineage?.position = history
        }
        self.record.open?.gates.admitted += 1
        self.enterNextGate()
    }

    @discardableResult
    mutating func reviewLimits() -> LimitChange.Next {
        guard let change = LimitChange(of: self.record, on: self.host), var open = self.record.open else {
            return .nothing
        }
        let next = change.apply(to: &open, in: &self.turn)
        self.record.open = open
        switch next {
        case .nothing: break
        case .enterGate: self.enterNextGate()
        case .wake: self.wake()
        }
        return next
    }

    /// A parked run gives up its slot in `max_concurrency` unless it waits for work, or only for a moment.
    mutating func releaseSlot() {
        guard self.record.open?.providers == nil else { return }
        guard let open = self.record.open, open.isParked, open.isScheduled, open.gates.absence == nil,
            let limit = open.gates.limit, limit.isKept != true
        else { return }
        let onlySleeps = open.waits.byKey.values.allSatisfy { $0 == .timer }
        guard
            open.questions != nil || open.stall != nil || !open.waits.receivers.isEmpty
                || onlySleeps && open.waits.sleepEnd ?? 0 > self.turn.now + Self.shortSleepMax
        else { return }
        self.record.open?.gates.absence = .released
        self.turn.leave(limit)
        if let former = open.gates.formerGate { self.turn.leave(former) }
        self.record.open?.gates.former = nil
    }

    /// Makes the run wait for an attempt. Any earlier attempt is stale from now on.
    mutating func dispatch(after milliseconds: UInt64 = 0) {
        guard var open = self.record.open else { return }
        open.dispatch += 1
        let due = milliseconds > 0 ? self.turn.now + milliseconds : nil
        switch open.phase {
        case .parked: open.phase = .queued(due: due, wasParked: true)
        case .queued(_, let wasParked): open.phase = .queued(due: due, wasParked: wasParked)
        // A retry that must undo its steps before it has begun still passes its gates.
        case .held, .delayed, .gated, .executing:
            open.phase = open.gates.next == nil ? .queued(due: due, wasParked: false) : .gated
        }
        open.isScheduled = true
        self.record.open = open
    }

    /// After an attempt that was interrupted. The pause grows while attempts record nothing.
    mutating func dispatchAgain() {
        let failures = self.record.open?.failures ?? 0
        self.dispatch(after: UInt64(max(0, failures - 1)) * self.settings.retryPause.wholeMilliseconds)
    }

    /// Tells the attempt that something has changed, or gets one for a parked run. `end` is all that has changed.
    mutating func wake(with end: StepEnd? = nil) {
        if self.record.open?.isParked == true { self.reviewLimits() }
        guard let open = self.record.open else { return }
        switch open.phase {
        case .held, .delayed, .gated, .queued: break
        case .executing(let claim):
            let lines = end.flatMap { $0.blob == nil ? [JSON.encode($0)] : nil }
            self.turn.notify(claim.host, of: .attempt(self.turn.runID), lines: lines ?? [])
        case .parked:
            // A run that is stopping executes no step, and needs no slot.
            guard open.gates.absence != nil, open.stop == nil else { return self.dispatch() }
            guard open.gates.absence == .released, let limit = open.gates.limit, let path = limit.actor else {
                return
            }
            self.record.open?.gates.absence = .requested
            self.turn.tell(path, GateActor.Command.enter(run: self.turn.runID, capacity: limit.capacity, returns: true))
        }
    }

    // MARK: Steering

    /// Answers whether the turn may record this run's message.
    mutating func join(_ turn: String) {
        guard let open = self.record.open, open.ending == nil, open.gates.admitted == 0, SystemPath.isSegment(turn)
        else {
            return self.turn.reply(false)
        }
        self.record.joined = turn
    }

    /// The turn has recorded a steering message, so its run leaves the queue.
    mutating func noteSteering(_ key: String) {
        guard let open = self.record.open, let path = open.gates.all.first?.actor,
            case let run = String(key.dropFirst(StepKey.steeringPrefix.count)), open.joined?.contains(run) != true
        else { return }
        self.record.open?.joined = (open.joined ?? []) + [run]
        self.turn.tell(path, GateActor.Command.leave(run: run))
    }

    /// Ends the runs that have steered this one. `outputs` has a copy of the output for each of them.
    mutating func endJoinedRuns(as end: RunEnd, outputs: [RunEnd]) {
        for (index, run) in (self.record.open?.joined ?? []).enumerated() {
            var own = outputs.dropFirst(index).first ?? RunEnd(status: end.status)
            own.status = end.status
            own.error = end.error
            // All of them travel in this turn.
            own.error?.details = nil
            self.turn.tell(SystemPath.run(run), RunActor.Command.turnEnded(self.turn.runID, own))
        }
    }

    mutating func end(with turn: String, as end: RunEnd) {
        guard self.record.open?.gates.admitted == 0 else { return }
        self.record.joined = turn
        self.record.open?.ending = nil
        self.record.open?.closing = nil
        self.finish(end)
    }

    /// The session admits a run that has joined a turn. The admission passes through that turn's actor, so that it
    /// cannot overtake the turn's end, which would show that the message was taken.
    mutating func divertAdmission(by gate: String, history: Int) -> Bool {
        guard let turn = self.record.joined, self.record.open != nil else { return false }
        let command = RunActor.Command.passOn(to: self.turn.runID, gate: gate, history: history)
        self.turn.tell(SystemPath.run(turn), command)
        return true
    }

    mutating func leftOut(gate: String, history: Int) {
        guard let open = self.record.open else { return self.admitted(by: gate, history: history) }
        self.record.joined = nil
        if let stop = open.stop, open.closing == nil { return self.finish(stop) }
        self.admitted(by: gate, history: history)
    }
}

extension RunMachine {
    /// Dispatches a run whose request the attempt actor has answered, or whose request was given up.
    mutating func attemptActorAnswered(dispatch: Int) {
        guard let open = self.record.open, open.dispatch == dispatch, !open.isParked else { return }
        if open.claim == nil { self.dispatch() } else { self.dispatchAgain() }
    }
}
