internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

// What the frames of a worker do to the supervisor's state.
extension Attempt {
    var order: OutcomeOrder? { self.state.withLock { $0.replay.order } }
    var isStalled: Bool { self.state.withLock { $0.replay.stall != nil } }

    func isHeldUpByStall(_ key: String) -> Bool { self.state.withLock { $0.replay.holdsUp(key) } }
    /// A worker replays the function.
    var hasReplayCheck: Bool { self.state.withLock { $0.replay.check != nil } }
    /// The worker has had a term, and the steps that it has begun in it can still be recorded.
    var mayHaveLateSteps: Bool { self.state.withLock { $0.lease.termEnd != nil && !$0.results.isOver } }

    /// The replay and the time of the function's latest activity, or nil if the attempt is closed.
    var replayProgress: (ReplayProgress, ContinuousClock.Instant)? {
        self.state.withLock { $0.results.isOver ? nil : ($0.replay, $0.changed) }
    }

    /// - Parameter describe: fills the `run` frame, and returns whether the function is replayed for its undo.
    func beginReplay(for code: WorkerVersion?, describe: (RunHistory, _ isChanged: Bool) -> Bool) {
        self.state.withLock { state in
            let check = ReplayCheck(state.history, for: code)
            state.replay.begin(check, isForUndo: describe(state.history, check.isChanged))
        }
    }

    func follow(_ order: OutcomeOrder) { self.state.withLock { $0.replay.follow(order) } }
    func beginUndo() { self.state.withLock { $0.replay.beginUndo() } }
    func noteReadOfID() { self.state.withLock { $0.replay.noteReadOfID() } }
    func note(_ description: WorkerFrame.Description, of key: String) {
        self.change { $0.replay.note(description, of: key) }
    }
    func noteDrainOfWorker() {
        self.change { $0.drain.noteDrainOfWorker(isEphemeral: self.service.settings.isEphemeral) }
    }
    func noteReturn() { self.change { $0.results.noteReturn() } }
    func allowParking(inside key: String) { self.change { $0.waits.allowParking(inside: key) } }
    func addStreams(_ count: Int) { self.change { $0.waits.addStreams(count) } }

    /// The run commits these changes when it completes.
    func keep(_ changes: [FileChange]) {
        self.ownFiles.withLock { $0.keep(forTable: changes) }
        self.inbox.signal.fire()
    }

    /// The run ends with the note, unless its output is changed before that.
    func keep(_ note: JSONValue, of output: JSONValue) {
        guard self.service.settings.isEphemeral || self.service.engine.mesh.supports(.currentFormats) else { return }
        self.state.withLock { $0.results.keep(note, of: output) }
    }

    /// The note of a child's output, once the call has returned.
    func takeNote(ofChildAt key: String) -> JSONValue? { self.children.withLock { $0.takeNote(at: key) } }

    /// The function will not ask for the steps below the prefix.
    func skip(prefix: String) {
        self.change { state in
            state.replay.skip(prefix: prefix)
            state.changeRetry { $0.skip(prefix: prefix) }
        }
    }

    /// The function reads the step's end without asking for the step.
    func peek(at key: String) {
        self.change { state in
            state.replay.peek(at: state.history.steps[key])
            state.changeRetry { $0.reach(key, withInner: false) }
        }
    }

    /// The step's recorded start, whether it may be canceled at once, and whether it waits for a signal.
    func stepToCancel(at key: String) -> (start: StepStart?, isSafe: Bool, isReceive: Bool) {
        self.state.withLock { state in
            let start = state.history.steps[key]?.start
            return (start, state.replay.allowsCancel(of: start), state.waits.receives[key] != nil)
        }
    }

    /// Why the function must not end here, if the replay has stalled or is incomplete.
    func stall(atEnd outcome: WorkerFrame.Outcome) -> RunStall? {
        var early = self.state.withLock { $0.replay.check?.stall(atEnd: outcome.error) }
        early?.location = outcome.location?.clipped(to: AgentLimits.noteLengthMax)
        return self.state.withLock { $0.replay.stall } ?? early
    }

    /// Records the events of a `note` frame. False if the attempt has ended.
    func record(notes events: [JSONValue]) async -> Bool {
        guard self.order?.isExact == true, !self.isDryRun, !self.isStalled else { return true }
        // The frames behind the note may end the wait that the run would park for.
        self.state.withLock { $0.replay.hold() }
        defer { self.state.withLock { $0.replay.release() } }
        // The event of a cancel has what the step changed in its arguments.
        let events = events.map { $0["data"]?["changes"] == nil ? $0 : Secrets.redactor.redact($0) }
        return (try? await self.record(ReplayNote.start, ReplayNote(events).end)) != nil
    }

    /// Lends the worker a part of the lease, if `makeTerm` has a term for its end. Nil while a step might have to wait.
    func lendTerm(atMost length: Duration, _ makeTerm: (ContinuousClock.Instant) -> StepGrant.Term?) -> StepGrant.Term?
    {
        let now = ContinuousClock.now
        return self.state.withLock { state in
            let end = min(state.lease.end, now + length)
            guard end > now, state.admitsAnyStep, let term = makeTerm(end) else { return nil }
            state.lease.lend(until: end)
            return term
        }
    }

    func endTerm() { self.state.withLock { $0.lease.endTerm() } }
}
