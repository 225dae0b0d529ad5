internal import MeshAPI
internal import MeshCore

/// One turn of a run: the state machine behind `RunActor`.
///
/// An open run always has something that will move it on: a gate that will admit it, a dispatch whose answer will
/// arrive, a wait, or a timer.
struct RunMachine {
    private static let watchersMax = 16
    /// A dispatch that has found no node for so long is given up, and counts as a failed attempt.
    private static let dispatchLife: UInt64 = 7 * 86_400_000

    var record: RunRecord
    var turn: ActorTurn
    let settings: AgentSettings
    private let watchers: [String]
    private let entriesBefore: Int
    private let questionsBefore: [String]?
    private var isDeleted = false

    init(_ record: RunRecord, _ turn: ActorTurn, _ settings: AgentSettings) {
        self.record = record
        self.turn = turn
        self.settings = settings
        self.watchers = record.open?.watchers ?? []
        self.entriesBefore = record.journal.count
        self.questionsBefore = record.open?.questions
    }

    static func start(_ request: RunRequest, _ turn: ActorTurn, _ settings: AgentSettings) throws(MeshError)
        -> ActorTurn
    {
        guard turn.path.segments.count == 3, SystemPath.isSegment(request.agent) else {
            throw MeshError(.invalidArgument, "\(turn.path) cannot run this agent", accepted: .yes)
        }
        var open = RunRecord.Open(gates: request.gates, timeout: request.timeout, watchers: request.watchers)
        open.budget = request.budget
        if request.definition.kind == WorkerRegistry.kind { open.needsWorker = true }
        let record = RunRecord(
            agent: request.agent, session: request.session, parent: request.parent, fingerprint: request.fingerprint,
            created: turn.now, retention: request.retention, open: open)
        var run = RunMachine(record, turn, settings)
        run.record.keyMarker = request.keyMarker
        run.record.trace = RunTrace(
            run: turn.runID, created: turn.now, continuing: request.traceparent, sampler: settings.telemetry?.sampler)
        (run.record.owner, run.record.tokensPerDay) = (request.owner, request.tokensPerDay)
        run.turn.store(request.definition, as: RunActor.definitionKey)
        run.append(.accepted(input: request.input, variables: request.variables, blob: request.large?.blob))
        if !settings.isEphemeral { run.turn.tell(IndexActor.path, IndexActor.Command.add(run: turn.runID)) }
        // The parent is waiting, so a child's time counts while it is queued.
        if request.parent != nil { run.startTimeout() }
        run.enterNextGate()
        run.turn.reply(true)
        return run.commit()
    }

    mutating func handle(_ command: RunActor.Command) throws(MeshError) {
        self.turn.reply(true)
        switch command {
        case .start(let request):
            guard request.fingerprint == self.record.fingerprint, request.owner == self.record.owner else {
                throw MeshError(
                    .conflict, "this idempotency key belongs to run \(self.turn.runID), which has a different input",
                    hint: "use a new key for a new request")
            }
            self.turn.reply(false)
        case .read: break
        case .watch(let node): self.watch(from: node)
        case .cancel: self.stop(RunEnd(status: .canceled))
        case .webhooks(let put, let remove): try self.changeWebhooks(put: put, remove: remove)
        case .fail(let error): self.stop(RunEnd(status: .failed, error: error))
        case .delete, .expired: try self.delete()
        case .claim, .begin, .end, .record, .cancelWait, .park, .finish:
            let verdict = self.handleAttempt(command)
            self.turn.reply(verdict)
        case .admitted(let gate, let history): self.admitted(by: gate, history: history)
        case .refused(let error): if self.record.attempts == 0 { self.finish(RunEnd(status: .failed, error: error)) }
        case .indexed(let slot):
            self.record.slot = slot
            self.updateIndex()
        case .waitEnded(let step), .answer(let step): self.endWait(step)
        case .asked(let question): self.asked(question)
        case .settled(let questions): self.settled(questions)
        case .spent(let usage): self.spent(usage)
        case .timedOut:
            guard self.record.open?.questions == nil else { return }
            let limit = Duration.milliseconds(self.record.open?.timeout ?? 0)
            let error = AgentError(
                "timeout", "the run did not end within \(limit)",
                hint: (self.record.open?.needsWorker == true
                    ? "raise its timeout" : "raise orchestration.timeout_seconds")
                    + (self.record.parent == nil ? "" : ", or the timeout of the call"))
            self.stop(RunEnd(status: .failed, error: error))
        case .stopOverdue: if let stop = self.record.open?.stop { self.finish(stop) }
        case .retryStalled: if self.record.open?.isParked == true { self.dispatch() }
        }
    }

    /// Stores the record, and notifies the watchers if the journal has grown.
    consuming func commit() -> ActorTurn {
        guard !self.isDeleted else { return self.turn }
        self.turn.store(self.record, as: RunActor.recordKey)
        if self.record.journal.count > self.entriesBefore {
            let hasSettled = self.record.open == nil || self.record.open?.questions != self.questionsBefore
            if hasSettled { self.notifyWebhooks() }
            for node in self.watchers {
                self.turn.notify(node, of: .journal(self.turn.runID))
                if hasSettled { self.turn.notify(node, of: .status(self.turn.runID)) }
            }
        }
        return self.turn
    }

    mutating func append(_ entry: JournalEntry) {
        self.record.journal.append(JSON.encode(entry), blob: entry.blob, in: &self.turn)
    }

    private mutating func watch(from node: String) {
        guard let watchers = self.record.open?.watchers, !watchers.contains(node) else { return }
        self.record.open?.watchers = (watchers + [node]).suffix(Self.watchersMax)
    }

    // MARK: Admission

    private mutating func enterNextGate() {
        guard let open = self.record.open else { return }
        if let gate = open.gates.dropFirst(open.admitted).first, let path = gate.actor {
            return self.turn.tell(path, GateActor.Command.enter(run: self.turn.runID, capacity: gate.capacity))
        }
        if self.record.parent == nil { self.startTimeout() }
        self.dispatch()
    }

    mutating func startTimeout(after left: UInt64? = nil) {
        guard let timeout = left ?? self.record.open?.timeout else { return }
        self.record.open?.timeoutDue = self.turn.now + timeout
        self.turn.setTimer("timeout", after: timeout, RunActor.Command.timedOut)
    }

    private mutating func admitted(by path: String, history: Int) {
        // A client's request to enter may reach the gate after the run has left it.
        guard let open = self.record.open else { return self.turn.leave(Gate(path: path, capacity: 1)) }
        guard open.gates.dropFirst(open.admitted).first?.path == path else { return }
        if open.admitted == 0 { self.record.open?.history = history }
        self.record.open?.admitted += 1
        self.enterNextGate()
    }

    // MARK: Dispatch

    /// Asks the attempt actor to execute the function. Any earlier attempt is stale from now on.
    mutating func dispatch(after milliseconds: UInt64 = 0) {
        guard var open = self.record.open, let definition = self.turn.state[RunActor.definitionKey] else { return }
        open.dispatch += 1
        open.claim = nil
        open.isParked = false
        self.record.open = open
        var sending = TurnAnswer.Sending(
            to: SystemPath.attempt(self.record.agent, self.turn.runID), Lines.join(open.dispatch, [definition]))
        sending.asks = true
        sending.reference = String(open.dispatch)
        sending.life = Self.dispatchLife
        if milliseconds > 0 { sending.start = .after(milliseconds) }
        self.turn.answer.sendings.append(sending)
    }

    mutating func attemptEnded(dispatch: Int, isDeferred: Bool) {
        guard let open = self.record.open, open.dispatch == dispatch, !open.isParked else { return }
        if isDeferred {
            // From half a second to half a minute, spread so that a backlog does not return all at once.
            let count = min(open.deferrals ?? 0, 5)
            self.record.open?.deferrals = count + 1
            let spread = UInt64(self.turn.runID.utf8.reduce(0) { $0 + Int($1) } * 37 % 500)
            return self.dispatch(after: (500 + spread) << count)
        }
        // A claim has counted the attempt already.
        if open.claim == nil, !self.countAttempt() { return }
        self.dispatch(after: UInt64(max(0, open.failures - 1)) * self.settings.retryPause.wholeMilliseconds)
    }

    /// Returns false if too many attempts in a row recorded nothing; the run has then ended.
    mutating func countAttempt() -> Bool {
        guard let open = self.record.open else { return false }
        guard open.failures < self.settings.attemptsMax else {
            let error = AgentError(
                "attempts_exhausted", "\(open.failures) attempts in a row were interrupted before they recorded a step",
                hint: "'meshnode logs --all' shows why nodes or workers stopped; then start the run again")
            self.finish(open.stop ?? RunEnd(status: .failed, error: error))
            return false
        }
        self.record.open?.failures += 1
        return true
    }

    /// Tells the attempt that something has changed, or starts one for a parked run.
    mutating func wake() {
        guard let open = self.record.open else { return }
        if open.isParked { return self.dispatch() }
        if let claim = open.claim { self.turn.notify(claim.host, of: .attempt(self.turn.runID)) }
    }

    // MARK: The end

    /// The attempt gets a moment to record its partial text and its part of the conversation.
    mutating func stop(_ end: RunEnd) {
        guard let open = self.record.open, open.stop == nil else { return }
        guard self.record.attempts > 0 else { return self.finish(end) }
        self.record.open?.stop = end
        for key in open.waits.keys.sorted() { self.cancelWait(key) }
        self.turn.setTimer("stop", after: self.settings.stopGrace.wholeMilliseconds, RunActor.Command.stopOverdue)
        self.wake()
    }

    mutating func finish(_ end: RunEnd, exchange: [[UInt8]] = []) {
        guard let open = self.record.open else { return }
        var end = end
        end.at = self.turn.now
        if let stop = open.stop { (end.status, end.error) = (stop.status, stop.error) }
        for (key, child) in open.waits.sorted(by: <) {
            if child.isEmpty { self.turn.cancelTimer(Self.timer(ofSleep: key)) } else { self.cancelChild(child) }
        }
        let files = end.status == .completed ? end.files : nil
        if let files, self.record.session == nil {
            self.turn.tell(SystemPath.files(self.record.agent), GateActor.Command.writeFiles(files))
        }
        for (index, gate) in open.gates.prefix(open.admitted + 1).enumerated() {
            let keeps = index == 0 && self.record.session != nil && end.status != .failed
            self.turn.leave(gate, exchange: keeps ? exchange : [], files: keeps ? files : nil, usage: open.usage)
        }
        if let questions = open.questions { self.tellParent(.settled(questions: questions)) }
        self.tellParent(of: end, usage: open.usage)
        self.reportEnd(end, usage: open.usage)
        if let claim = open.claim { self.turn.notify(claim.host, of: .attempt(self.turn.runID)) }
        if open.timeout != nil { self.turn.cancelTimer("timeout") }
        if open.stop != nil { self.turn.cancelTimer("stop") }
        self.turn.setTimer("expiry", after: self.record.retention, RunActor.Command.expired)
        self.turn.state[RunActor.definitionKey] = nil
        if end.outputStep != nil { end.output = nil }
        (end.parentBlob, end.files) = (nil, nil)
        self.append(.finished(end))
        self.record.status = end.status
        self.record.open = nil
        self.updateIndex()
    }

    private mutating func tellParent(of end: RunEnd, usage: Usage) {
        guard let parent = self.record.parent else { return }
        var step = StepEnd(key: parent.step, error: end.error, usage: usage)
        switch end.status {
        case .completed: (step.result, step.blob) = (end.output, end.parentBlob)
        case .canceled: step.error = AgentError("child_canceled", "the run of \(self.record.agent) was canceled")
        default: break
        }
        self.tellParent(.waitEnded(step))
    }

    private mutating func delete() throws(MeshError) {
        guard self.record.open == nil else {
            throw MeshError(
                .conflict, "run \(self.turn.runID) has not ended",
                hint: "cancel it first: 'meshnode runs cancel \(self.turn.runID)'")
        }
        self.record.journal.removeSegments(in: &self.turn)
        if let slot = self.record.slot { self.turn.updateIndex(slot, nil) }
        self.turn.cancelTimer("expiry")
        self.turn.removeState()
        self.isDeleted = true
    }

    private mutating func updateIndex() {
        guard let slot = self.record.slot else { return }
        let status = self.record.status.isFinal ? self.record.status : nil
        self.turn.updateIndex(
            slot,
            IndexEntry(
                run: self.turn.runID, agent: self.record.agent, session: self.record.session, end: status,
                owner: self.record.owner))
    }
}
