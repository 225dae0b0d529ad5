internal import Logging
package import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshRunActors
internal import MeshRuns
package import MeshStore
internal import MeshWorkers
internal import Synchronization

/// One execution of a run's function, from the top, on this node.
///
/// The function runs in a task of its own, and takes its steps in `Attempt+Steps.swift`. This file supervises it: it
/// follows the run actor, and decides when the attempt finishes the run, parks it or leaves it to another node.
package final class Attempt: Sendable {
    private indirect enum Decision {
        case wait
        /// With a reason if the run actor must be told.
        case leave(RunActor.Release?)
        case reportDrain(token: String)
        case park(RunActor.Command)
        case finish(RunEnd)
    }

    /// How long a function that reads a child's stream waits for the next chunk before it parks.
    private static let streamSilenceMax = Duration.seconds(60)

    /// How long a replay may be silent before it reaches the steps that it must undo.
    private static let undoSilenceMax = Duration.seconds(10)

    /// Progress is stored at most this often. Every turn rewrites the run's record, so a longer value is cut.
    private static let progressPause = Duration.milliseconds(500)
    private static let progressBytesMax = 4 << 10
    private static let cutProgressLength = 1_000

    /// How often the supervisor checks whether the worker's term has ended.
    private static let termCheckPause = Duration.milliseconds(20)
    /// The factor in `parkDelay` grows by one for so many replayed steps, up to the maximum.
    private static let parkFactor = (steps: 500, max: 1_800)

    package let id: String
    package let agent: String
    package let session: String?
    package let input: JSONValue
    package let variables: [String: JSONValue]
    let number: Int
    let inbox: Inbox
    package let actors: ActorClient
    package let service: AgentService
    let observer = StepObserver()
    /// Limits the values in its history.
    let room: ValueRoom
    let interceptor: (any StepInterceptor)?
    /// It has claimed nothing, and only replays the journal.
    let isDryRun: Bool

    /// The supervisor's state. Only the code in `Attempts` and `Replay` takes this lock.
    let state: Mutex<AttemptState>

    // The other parts. Each of these locks may be taken inside that of `state`, and neither `state` nor another of them
    // is taken inside one.
    let children = Mutex(ChildRuns())
    let calls = Mutex(CallLinks())
    let effects = Mutex(AttemptEffects())
    let findings = Mutex(StepFindings())
    let factSources: Mutex<FactSources>
    let tries = Mutex(AttemptTries())
    let ownFiles = Mutex(AttemptFiles())
    let sessionNotes = Mutex(SessionRun.Notes())
    /// The rows of the table that are for its children, once the first of those is resumed.
    let childSettlements = Mutex<[EarlierStep]?>(nil)
    private let channel = Mutex<WorkerChannel?>(nil)

    /// Without a slot it is a dry run.
    init(history: RunHistory, slot: Slot?, engine: Engine, room: ValueRoom? = nil) {
        self.isDryRun = slot == nil
        self.room = room ?? ValueRoom(bytes: engine.settings.keptValueBytes)
        self.interceptor = history.record.tags?.evaluation.map(engine.settings.interceptor)
        self.id = history.id
        self.agent = history.record.agent
        self.session = history.record.session
        self.input = history.input
        self.variables = history.variables
        self.number = history.record.attempts + (slot == nil ? 1 : 0)
        self.inbox = slot?.inbox ?? Inbox(period: .milliseconds(100))
        self.actors = engine.actors.persistent
        self.service = engine.service(for: .admin)
        let lease = AttemptLease(engine.settings.lease, from: slot?.since ?? .now)
        self.state = Mutex(AttemptState(history: history, lease: lease))
        self.factSources = Mutex(FactSources(in: history))
    }

    var values: RecordedValues { RecordedValues(attempt: self) }
    var commits: JoinedCommits { JoinedCommits(attempt: self) }
    package var history: RunHistory { self.state.withLock { $0.history } }
    package var record: RunRecord { self.state.withLock { $0.history.record } }
    package var isStopping: Bool { self.state.withLock { $0.history.record.open?.stop != nil } }

    var hasTerm: Bool { self.state.withLock { $0.lease.hasTerm } }
    /// Nothing more may be recorded.
    var isClosed: Bool { self.state.withLock { $0.results.isOver } }
    /// The text of the latest step that was canceled with text.
    var partialText: String? { self.state.withLock { $0.results.partialText?.text } }
    var workspace: Workspace.Shared? { self.ownFiles.withLock { $0.workspace } }
    var worker: WorkerChannel? { self.channel.withLock { $0 } }

    /// Reads the history without a copy of it. `read` must not use the attempt's state.
    func withHistory<Value: Sendable>(_ read: (RunHistory) -> Value) -> Value {
        self.state.withLock { read($0.history) }
    }

    func recordedStep(at key: String) -> RunHistory.Step? { self.state.withLock { $0.history.steps[key] } }

    /// A worker executes the function.
    func attach(_ worker: WorkerChannel) {
        self.state.withLock { state in
            self.channel.withLock { $0 = worker }
            self.calls.withLock { $0.noteAccounts(in: state.history) }
        }
    }

    /// Returns nil if the run has ended, is parked or has another attempt.
    func run(_ body: @escaping @Sendable (RunContext) async throws -> JSONValue) async throws -> RunActor.Release? {
        // Not a child task: a cancel of this turn must not look like a cancel of the run, which steps would record.
        let function = Task.immediate {
            let outcome = await ActorClient.$waitsForRoom.withValue(!self.service.settings.isEphemeral) {
                await self.outcome(of: body)
            }
            self.change { $0.results.finish(with: outcome) }
        }
        self.service.telemetry?.metrics.countExecuting(1)
        defer {
            self.service.telemetry?.metrics.countExecuting(-1)
            self.state.withLock { $0.results.close() }
            function.cancel()
        }
        var lastRead = ContinuousClock.now
        // A replay gets a moment to pass its earlier values.
        var lastProgress = self.number == 1 ? lastRead - Self.progressPause : lastRead
        while true {
            let version = self.inbox.signal.version
            if self.inbox.takeIsOutdated() || .now - lastRead >= self.service.settings.pollPeriod {
                await self.refresh()
                lastRead = .now
            }
            if self.isOver { function.cancel() }
            let decision = self.state.withLock { state in
                let decision = self.decide(state)
                // Another attempt may take a parked run at once, so no step or term may rely on the lease any more.
                if case .park = decision { state.lease.giveUp() }
                return decision
            }
            let pause: Duration = if case .wait = decision { Self.progressPause } else { .zero }
            if .now - lastProgress >= pause, await self.storeProgress() {
                lastProgress = .now
                // The function may have gone on meanwhile.
                if case .park = decision { continue }
            }
            switch decision {
            case .wait: try await self.inbox.signal.wait(after: version)
            // While the worker may still begin a step, the run must not move, end or be undone.
            case .leave(.some) where self.hasTerm, .park where self.hasTerm, .finish where self.hasTerm:
                Alarm.set(within: Self.termCheckPause) { self.inbox.signal.fire() }
                try await self.inbox.signal.wait(after: version)
            case .leave(let reason):
                if reason != nil { await self.commits.flush() }
                return reason
            case .reportDrain(let token):
                self.state.withLock { $0.drain.noteReport() }
                _ = try? await self.service.actors.call(
                    SystemPath.run(self.id), RunActor.Command.release(token: token, .draining), as: Ignored.self)
            // The history lacks the steps that this attempt has taken since it was read.
            case .park where lastRead < self.state.withLock({ $0.changed }): self.inbox.invalidate()
            case .park(let command):
                guard try await self.send(command, entries: self.stallEntries()) == .declined else {
                    self.logStall(in: command)
                    return nil
                }
                self.change { $0.noteActivity() }
                self.inbox.invalidate()
            case .finish(var end):
                end.findings = try await self.findingsForParent(at: end)
                await self.addEffects(to: &end)
                let entries: [[UInt8]]
                do {
                    entries = try await SessionRun(self).entry(for: &end).map { [$0] } ?? []
                } catch let refusal as WorkspaceHandover.Refusal {
                    self.change { $0.results.finish(with: .failure(Secrets.redactor.redact(refusal.error))) }
                    continue
                }
                let next = end.status == .completed ? self.state.withLock { $0.results.next } : nil
                let caller = end.status == .completed && next == nil ? self.inbox.caller.withLock { $0 } : nil
                if caller != nil { end.isHandedOver = true }
                let command = RunActor.Command.finish(attempt: self.number, end: end, next: next)
                if case .accepted = try await self.send(command, entries: entries), let caller {
                    var step = StepEnd(key: caller.step, result: end.output)
                    step.exact = end.exact
                    caller.inbox.add(step.inheriting(end.findings))
                }
                return nil
            }
        }
    }

    /// Makes the value the run's `progress`, unless a replay repeats it and the run may have a later one.
    package func note(progress: JSONValue) {
        self.state.withLock {
            if $0.replay.check?.isBehind != true || $0.history.record.reported == nil {
                $0.results.note(progress: progress)
            }
        }
    }

    /// False if there was none. A value that is lost does not interrupt the run.
    private func storeProgress() async -> Bool {
        guard let latest = self.state.withLock({ $0.results.takeProgress() }) else { return false }
        var value = Secrets.redactor.redact(latest)
        if value.json.utf8.count > Self.progressBytesMax {
            value = .string(value.text.clipped(to: Self.cutProgressLength) + "…")
        }
        _ = try? await self.service.actors.call(
            SystemPath.run(self.id), RunActor.Command.progress(attempt: self.number, RawJSON(value)), as: Ignored.self)
        return true
    }

    private func stallEntries() async -> [[UInt8]] {
        guard let stall = self.state.withLock({ $0.replay.stall }) else { return [] }
        return [JSON.encode(await StallReport(attempt: self).completing(stall))]
    }

    private func logStall(in command: RunActor.Command) {
        guard case .park(_, _, let reason?, _) = command, reason != self.record.open?.stall?.reason else { return }
        self.service.logger.warning(
            "a run has stalled; 'meshnode runs show' says what differs, and what to do",
            metadata: ["run": "\(self.id)", "agent": "\(self.agent)", "reason": "\(reason)"])
    }

    func change(_ body: (inout AttemptState) -> Void) {
        self.state.withLock { body(&$0) }
        self.inbox.signal.fire()
    }

    /// The function is working outside its steps, so the run must not park yet.
    func noteActivity() { self.state.withLock { $0.noteActivity() } }

    /// The attempt takes a step that may count in the account for its parent.
    func notePossibleEffect() { self.effects.withLock { $0.notePossibleEffect() } }

    /// Ends the attempt without recording anything more. The run actor dispatches the run again.
    package func abandon() { self.change { $0.results.close() } }

    /// A failure of the mesh is no result of a step or of the run, so it ends the attempt. An ephemeral run has no other.
    package func abandon(ifMeshFailed error: any Error) {
        guard let code = (error as? MeshError)?.code, [.unavailable, .overloaded, .deadlineExceeded].contains(code),
            !self.service.settings.isEphemeral
        else { return }
        self.service.logger.warning("an attempt ended early", metadata: ["run": "\(self.id)", "reason": "\(error)"])
        self.abandon()
    }

    func send(_ command: RunActor.Command, entries: [[UInt8]] = []) async throws -> RunActor.Verdict {
        try await self.charging(command) { try await self.commits.send(command, entries: entries) }
    }

    private func outcome(of function: (RunContext) async throws -> JSONValue) async -> Result<JSONValue, AgentError> {
        guard self.record.open?.closing == nil else { return .failure(.canceled) }
        do {
            if let stall = self.record.stallOfRetryByPosition {
                self.note(stall)
                try await self.suspend()
            }
            for step in self.record.open?.undoing == nil ? [] : self.history.unreached where self.record.undoes(step) {
                await self.warn(
                    "step \(step.start.key) of the earlier run was not undone, since this retry did not reach it")
            }
            try await self.loadRelease()
            try await self.enforceBudgetsAtStart()
            if let undo = ChildUndo(self) { try await undo.run { try await function(RunContext(self)) } }
            let output = try await function(RunContext(self))
            try output.checkSize(as: "the run's output")
            await self.warnOfUnclaimedEffects()
            let shown = Secrets.redactor.redact(output)
            if shown != output {
                guard !self.isOutputForCode else { throw AgentError.secret(in: "the output of \(self.agent)") }
                await self.warn("a secret in the output is recorded as [redacted]")
            }
            return .success(shown)
        } catch {
            self.abandon(ifMeshFailed: error)
            return .failure(Secrets.redactor.redact(AgentError(wrapping: error)))
        }
    }

    /// A run actor that cannot be reached does not interrupt the step in progress.
    @discardableResult
    package func refresh() async -> Bool {
        guard !self.isDryRun else { return false }
        await self.commits.flush()
        let count = self.state.withLock { $0.history.count }
        do {
            let page = try await self.service.actors.journal(of: self.id, from: count, within: self.room) { key in
                self.state.withLock { $0.history.steps[key]?.start.kind }
            }
            self.change { state in
                // An idempotency key may have created another run with this id.
                guard let page, page.record.created == state.history.record.created else {
                    return state.results.close()
                }
                // Another read may have been faster.
                guard page.record.journal.count >= state.history.count else { return }
                state.history.record = page.record
                for entry in page.entries.dropFirst(state.history.count - count) {
                    state.history.apply(entry)
                    guard case .ended(let end) = entry else { continue }
                    self.inbox.removeEnd(of: end.key)
                    self.inbox.wake(end.key)
                    // The function need not return to a wait of an earlier attempt.
                    if state.history.steps[end.key]?.start.isWait == true {
                        state.waits.leaveQueue(end.key).map(self.inbox.wake)
                    }
                }
            }
            return true
        } catch { return false }
    }

    /// For what must not go on without the whole journal.
    func refreshOrAbandon() async throws {
        guard await !self.refresh() else { return }
        if !Task.isCancelled { self.abandon() }
        throw CancellationError()
    }

    private func decide(_ state: AttemptState) -> Decision {
        guard let open = state.history.record.open, let claim = open.claim,
            state.history.record.attempts == self.number
        else { return .leave(nil) }
        guard !state.results.isOver else { return .leave(state.drain.shouldYield ? .yielded : .interrupted) }
        if let outcome = state.results.outcome {
            // Canceled children report their usage first.
            return open.stop != nil && !open.waits.byKey.isEmpty
                ? .wait : self.finish(outcome, state.results, stop: open.stop)
        }
        if self.actors.mesh.isDraining, !state.drain.isReported { return .reportDrain(token: claim.token) }
        if !state.waits.throttled.isEmpty, state.replay.stall == nil {
            if state.drain.shouldYield || self.actors.mesh.isDraining, open.stop == nil, state.isIdle {
                return .leave(.yielded)
            }
            guard open.providers?.admitted.isEmpty == true else { return .wait }
        }
        var stall = state.replay.stall
        if state.replay.awaitsUndo, .now - state.changed >= Self.undoSilenceMax { stall = stall ?? .beforeUndo }
        guard stall != nil || state.drain.isYielding || .now - state.changed >= self.parkDelay(state, open),
            state.isIdle || state.isStuck, open.stop == nil
        else { return .wait }
        if state.drain.isYielding { return .leave(.yielded) }
        let isWaiting =
            state.waits.areAllSuspended
            && state.waits.awaited.allSatisfy { state.history.steps[$0]?.end ?? self.inbox.end(of: $0) == nil }
        guard stall != nil || isWaiting else { return .wait }
        return .park(.park(attempt: self.number, entries: state.history.count, stall: stall?.reason, step: stall?.step))
    }

    /// A parent that parked between the ends of its children would replay its whole journal for each of them. So the
    /// delay grows with what its replays have cost: by default 2 s for every 500 steps, up to an hour.
    private func parkDelay(_ state: AttemptState, _ open: OpenRun) -> Duration {
        var delay = self.service.settings.parkAfter
        guard open.questions == nil else { return delay }
        if !state.drain.shouldYield, !self.actors.mesh.isDraining,
            open.waits.byKey.values.contains(where: { $0 != .timer })
        {
            let replayed = (state.history.steps.count + state.waits.queue.waiting.count) * self.number
            delay *= min(max(1, replayed / Self.parkFactor.steps), Self.parkFactor.max)
        }
        return max(delay, state.waits.streams > 0 ? Self.streamSilenceMax : .zero)
    }

    private func finish(_ outcome: Result<JSONValue, AgentError>, _ results: AttemptResults, stop: RunEnd?) -> Decision
    {
        switch outcome {
        case .success(let output):
            let step = output.string != nil && output.string == results.lastText?.text ? results.lastText?.key : nil
            var end = RunEnd(status: .completed, output: RawJSON(output), outputStep: step)
            // The note could tell of what was redacted.
            if let noted = results.noted, noted.output == output { end.exact = RawJSON(noted.note) }
            self.ownFiles.withLock { $0.add(to: &end) }
            return .finish(end)
        case .failure(let error):
            let partial = stop?.status == .canceled ? results.partialText : nil
            return .finish(RunEnd(status: .failed, outputStep: partial?.key, error: error, failedStep: error.step))
        }
    }
}
