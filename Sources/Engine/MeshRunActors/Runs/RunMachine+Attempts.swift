internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import MeshWorkspaces

// The commands of attempts. All but a claim are fenced by the attempt's number.
extension RunMachine {
    /// Milliseconds until a run that is held back is dispatched again.
    private static let heldBackPause: UInt64 = 1_000
    /// A stalled run that the dispatcher offers to new workers is retried so many times less often.
    private static let workerStallFactor = 10

    mutating func handleAttempt(_ command: RunActor.Command) -> RunActor.Verdict {
        let verdict = self.carryOut(command)
        if case .accepted = verdict { self.extendLease(by: self.settings.lease.wholeMilliseconds) }
        return verdict
    }

    private mutating func extendLease(by milliseconds: UInt64) {
        guard let claim = self.record.open?.claim else { return }
        // An end beyond the longest lease comes from a wrong clock.
        let earlier = claim.leaseEnd.flatMap { $0 <= self.turn.now + Leases.lengthMax.wholeMilliseconds ? $0 : nil }
        self.record.open?.changeClaim { [now = self.turn.now] in $0.leaseEnd = max(earlier ?? 0, now + milliseconds) }
        self.host.leases.grant(to: self.turn.runID, for: .milliseconds(milliseconds))
    }

    /// For how many milliseconds the run's attempt may still begin steps without asking.
    var leaseLeft: UInt64 {
        guard let claim = self.record.open?.claim, !self.settings.isEphemeral else { return 0 }
        return self.host.leases.remaining(
            of: self.turn.runID, in: self.host.placement.partition(of: self.turn.path),
            usual: self.settings.lease,
            stored: .milliseconds(max(claim.leaseEnd ?? 0, self.turn.now) - self.turn.now)
        ).wholeMilliseconds
    }

    private mutating func carryOut(_ command: RunActor.Command) -> RunActor.Verdict {
        switch command {
        case .renew(let attempt, let milliseconds) where self.isCurrent(attempt):
            guard self.record.open?.stop == nil else { return .declined }
            self.extendLease(by: min(milliseconds, Leases.lengthMax.wholeMilliseconds))
        case .beginWorkspace(let attempt, let files) where self.isCurrent(attempt):
            guard self.record.workspace == nil else { break }
            self.record.workspace = files.snapshot
            self.turn.hold(files.packs, in: files.snapshot.store, as: self.turn.runID)
        case .release(let token, let reason) where self.record.open?.claim?.token == token:
            return self.release(reason)
        case .claim(let dispatch, let token, let host, let node, let code):
            guard !self.isHeldBack else {
                if self.record.open?.dispatch == dispatch { self.dispatch(after: Self.heldBackPause) }
                return .stale
            }
            return self.claim(dispatch: dispatch, RunRecord.Claim(token: token, host: host, node: node, code: code))
        case .claimClosing(let dispatch, let token, let host, let node) where self.record.open?.closing != nil:
            return self.claim(dispatch: dispatch, RunRecord.Claim(token: token, host: host, node: node))
        case .begin(let attempt, let ordinal, let step, let wait) where self.isCurrent(attempt):
            return self.begin(step, wait, ordinal: ordinal)
        case .end(let attempt, let step) where self.isCurrent(attempt):
            self.end(step)
        case .record(let attempt, let ordinal, var start, let end, let milliseconds) where self.isCurrent(attempt):
            var isNew = false
            if self.record.open?.changeClaim({ $0.admit(ordinal) }) == true {
                start.at = self.turn.now - min(self.turn.now, milliseconds)
                self.record.open?.changeClaim { $0.steps.append(start.key) }
                self.append(.began(start))
                self.noteProgress(start)
                if start.kind == .agent, let error = end.error {
                    self.record.summary?.countChild(endingWith: error, hasRun: false)
                }
                isNew = true
            }
            self.end(end)
            if isNew { self.count(start, isChild: false) }
            if start.kind == .steer, end.error == nil { self.noteSteering(start.key) }
            // The next step would execute before it is begun, so this is where the attempt hears of a stop.
            if self.record.open?.stop != nil { return .declined }
        case .append(let attempt, let ordinal, let entries) where self.isCurrent(attempt):
            guard self.record.open?.changeClaim({ $0.admit(ordinal) }) == true else { break }
            for entry in entries { self.append(entry) }
        case .write(let attempt, let key, let write) where self.isCurrent(attempt):
            guard self.record.open?.claim?.steps.contains(key) == true else { return .stale }
            guard write.status != nil || self.record.open?.stop == nil else { return .declined }
            self.append(.wrote(step: key, write: write))
        case .cancelWait(let attempt, let key) where self.isCurrent(attempt):
            if let open = self.record.open, open.waits.byKey[key]?.child != nil, !open.waits.canceled.contains(key) {
                self.record.open?.waits.canceled.append(key)
            }
            self.cancelWait(key)
        case .awaitProvider(let attempt, let key, let call) where self.isCurrent(attempt):
            self.awaitProvider(call, at: key)
        case .returnSignal(let attempt, let key, let signal) where self.isCurrent(attempt):
            self.putBack(signal, of: key)
        case .park(let attempt, let entries, let stall, let step) where self.isCurrent(attempt):
            return self.park(entries: entries, stall: stall, step: step)
        case .finish(let attempt, let end, let next) where self.isCurrent(attempt):
            let isStopping = self.record.open?.ending != nil
            let claim = self.record.open?.claim
            if !isStopping { self.noteProgress(nil) }
            self.record.open?.phase = .queued(due: nil, wasParked: false)
            if let next, !isStopping { self.continueAsNew(next) }
            self.finish(end, exchange: self.turn.entries, by: claim)
            // The run has ended, but not as the attempt said.
            if isStopping { return .declined }
        default: return .stale
        }
        return self.accepted
    }

    /// A bulk cancel is about to reach the run, or its queue is paused, so it must not begin.
    var isHeldBack: Bool {
        self.record.attempts == 0 && self.record.open?.undoing == nil
            && (self.host.isBeingCanceled(self.record, of: self.turn.runID) || self.host.isPaused(self.record.agent))
    }

    /// The attempt's code has got past the journal, so the run now belongs to its version.
    private mutating func noteProgress(_ step: StepStart?) {
        guard step?.key != WorkerFrame.body, step?.kind != .patch else { return }
        if let code = self.record.open?.claim?.code { (self.record.code, self.record.copiedCode) = (code, nil) }
        self.noteStall(nil, step: nil)
    }

    mutating func noteStall(_ reason: String?, step: String?) {
        guard let open = self.record.open, reason != nil || open.stall != nil else { return }
        self.record.open?.stall = nil
        guard let reason else { return self.turn.cancelTimer("stall") }
        let latest = [open.claim?.code ?? WorkerVersion(version: nil, source: nil), open.stall?.trial].compactMap(
            \.self)
        let tried = (open.stall?.tried ?? []).filter { !latest.contains($0) } + latest
        self.record.open?.stall = OpenRun.Stall(
            reason: reason, step: step, since: open.claim?.at, tried: tried.suffix(RunWork.triesMax))
        // Another node may run the code that wrote the journal. A new worker is tried at once, by the dispatcher.
        let pause = self.settings.stallPause * (open.needsWorker ? Self.workerStallFactor : 1)
        self.turn.setTimer("stall", after: pause.wholeMilliseconds, RunActor.Command.retryStalled)
    }

    private var accepted: RunActor.Verdict { .accepted(attempt: self.record.attempts) }

    private func isCurrent(_ attempt: Int) -> Bool { self.record.open?.claim != nil && attempt == self.record.attempts }

    mutating func claim(dispatch: Int, _ claim: RunRecord.Claim) -> RunActor.Verdict {
        guard let open = self.record.open, open.dispatch == dispatch else { return .stale }
        var start = AttemptStart(number: self.record.attempts + 1, host: claim.host, node: claim.node)
        switch open.phase {
        case .held, .delayed, .gated, .parked: return .stale
        case .queued(_, let wasParked): start.wasParked = wasParked ? true : nil
        case .executing(let previous):
            // Only a repeat of the claim gets the attempt that executes.
            return previous.token == claim.token && previous.host == claim.host ? self.accepted : .stale
        }
        guard open.failures < self.settings.attemptsMax || open.closing != nil else {
            let error = AgentError(
                .attemptsExhausted, "\(open.failures) attempts in a row were interrupted before they recorded a step",
                hint: (open.needsWorker ? "the run may crash its worker. " : "")
                    + "'meshnode logs --all' shows why nodes or workers stopped; then 'meshnode runs retry \(self.turn.runID)'"
                    + ", whose --dry-run lists the completed steps that it would execute again"
            )
            self.finish(open.stop ?? RunEnd(status: .failed, error: error))
            return .stale
        }
        if self.record.attempts == 0, let gate = open.gates.all.last, gate.rate != nil, let path = gate.actor {
            self.turn.tell(path, GateActor.Command.began(run: self.turn.runID))
        }
        self.record.open?.failures += 1
        self.record.attempts += 1
        var claim = claim
        claim.at = self.turn.now
        self.record.open?.phase = .executing(claim)
        self.extendLease(by: self.settings.lease.wholeMilliseconds)
        // Readers of the run do not see the attempt that only closes it.
        guard open.closing == nil else { return self.accepted }
        self.record.status = .running
        self.append(.attempt(start))
        return self.accepted
    }

    private mutating func release(_ reason: RunActor.Release) -> RunActor.Verdict {
        guard let open = self.record.open, let claim = open.claim else { return .stale }
        switch reason {
        case .silent:
            guard self.leaseLeft == 0 else { return .declined }
            self.turn.notify(claim.host, of: .attempt(self.turn.runID))
        case .yielded, .draining:
            if claim.isDraining != true { self.record.open?.failures = max(0, open.failures - 1) }
            self.record.open?.changeClaim { $0.isDraining = true }
            if reason == .draining { return self.accepted }
        case .interrupted: break
        }
        self.dispatchAgain()
        return self.accepted
    }

    private mutating func begin(_ step: StepStart, _ wait: RunActor.Wait?, ordinal: Int) -> RunActor.Verdict {
        guard self.record.open?.stop == nil else { return .declined }
        guard self.record.open?.changeClaim({ $0.admit(ordinal) }) == true,
            self.record.open?.waits.byKey[step.key] == nil
        else {
            return self.accepted
        }
        self.count(step, isChild: step.kind == .agent && wait != nil)
        guard self.record.open?.stop == nil else { return .declined }
        // The step of a call that was refused executes only to record the error.
        if step.kind == .agent, wait == nil {
            self.record.summary?.countChild(endingWith: AgentError(.notAvailable, ""), hasRun: false)
        }
        var step = step
        var question = Question?.none
        step.at = self.turn.now
        switch wait {
        case nil: self.record.open?.changeClaim { $0.steps.append(step.key) }
        case .sleep(let milliseconds):
            let end = RunActor.Command.waitEnded(StepEnd(key: step.key))
            self.turn.setTimer(Self.timer(ofSleep: step.key), after: milliseconds, end)
            let latest = self.record.open?.waits.byKey.isEmpty == true ? 0 : self.record.open?.waits.sleepEnd ?? 0
            self.record.open?.waits.sleepEnd = max(latest, self.turn.now + milliseconds)
        case .question(let prompt, let schema, let timeout, let approvers):
            question = Question(
                id: Question.id(at: step.key, of: self.turn.runID), prompt: prompt, schema: schema,
                run: self.turn.runID, agent: self.record.agent, step: step.key,
                deadline: timeout.map { wallTime(self.turn.now + $0) })
            question?.approvers = approvers?.names
            question?.isForEndUser = approvers?.endUser
            if approvers?.excludesOwner == true { question?.excludesOwner = true }
            guard let timeout else { break }
            let error = AgentError(.questionExpired, "nobody answered within \(Duration.milliseconds(timeout))")
            let end = RunActor.Command.waitEnded(StepEnd(key: step.key, error: error))
            self.turn.setTimer(Self.timer(ofSleep: step.key), after: timeout, end)
        case .signal(let name, let timeout): self.addReceiver(step.key, of: name, timeout: timeout)
        case .actor(let message): self.send(message, at: step.key)
        case .retriedChild(let child):
            guard [child.old, child.new].allSatisfy(SystemPath.isSegment) else { return .stale }
            self.turn.tell(
                SystemPath.run(child.old), RunActor.Command.handOver(to: child.new, progress: child.progress))
        case .heldChild:
            guard let child = step.child, SystemPath.isSegment(child) else { return .stale }
            self.turn.tell(SystemPath.run(child), RunActor.Command.takeOver)
        case .child(var request):
            let child =
                step.child.flatMap { SystemPath.isSegment($0) ? $0 : nil }
                ?? self.record.child(at: step.key, of: self.turn.runID)
            step.childCall?.run = child
            request.hasChildList = self.record.hasChildList
            request.watchers = self.record.open?.watchers ?? []
            request.traceparent = self.record.trace?.traceparent()
            self.turn.tell(SystemPath.run(child), RunActor.Command.start(request))
            if let claim = request.claim, claim.callerHost != nil {
                self.turn.notify(claim.host, of: .launch(token: claim.token), lines: [Array(child.utf8)])
            }
        }
        if wait != nil {
            step.markWait()
            self.record.open?.waits.byKey[step.key] =
                step.child.map(RunRecord.Wait.child) ?? (step.kind == .actor ? .actor : .timer)
            self.noteWait(step)
        }
        self.append(.began(step))
        self.noteProgress(step)
        if let question { self.asked(question) }
        if case .signal = wait { self.deliverSignals() }
        if case .actor(let message) = wait, !message.waits { self.endWait(StepEnd(key: step.key)) }
        return self.accepted
    }

    private mutating func end(_ step: StepEnd) {
        guard let index = self.record.open?.claim?.steps.firstIndex(of: step.key) else { return }
        self.record.open?.changeClaim { $0.steps.remove(at: index) }
        self.dropProviderWaits { $0 == step.key }
        _ = self.recordEnd(of: step)
        guard let usage = step.usage else { return }
        self.addUnreported(usage, model: step.model, isUnpriced: step.isUnpriced)
        self.spend(usage)
    }

    /// Returns the end as the journal has it.
    private mutating func recordEnd(of step: StepEnd) -> StepEnd {
        guard let open = self.record.open else { return step }
        var step = step
        step.at = self.turn.now
        self.record.open?.costs.usage = open.costs.usage + (step.usage ?? Usage())
        self.record.open?.costs.isUnpriced = open.costs.isUnpriced ?? step.isUnpriced
        self.record.open?.failures = 0
        self.append(.ended(step))
        return step
    }

    private mutating func park(entries: Int, stall: String?, step: String?) -> RunActor.Verdict {
        guard let open = self.record.open, open.stop == nil else { return .declined }
        self.dropProviderWaits { stall != nil || open.claim?.steps.contains($0) != true }
        if stall == nil {
            let willWake = self.record.open?.providers?.admitted.isEmpty ?? !open.waits.byKey.isEmpty
            guard entries == self.record.journal.count, willWake else { return .declined }
        }
        self.noteStall(stall, step: step)
        let report = self.turn.entries.first.flatMap { try? JSON.decode(RunStall.self, from: $0) }
        self.record.open?.stall?.report = report
        self.reportUsage()
        self.record.open?.phase = .parked
        self.record.open?.failures = 0
        self.releaseSlot()
        return self.accepted
    }

    // MARK: Waits

    private mutating func awaitProvider(_ call: ProviderWaits.Call?, at key: String) {
        var waits = self.record.open?.providers ?? ProviderWaits()
        waits.set(call, at: key, in: &self.turn)
        self.record.open?.providers = waits.calls.isEmpty ? nil : waits
    }

    mutating func dropProviderWaits(where isOver: (String) -> Bool) {
        for key in self.record.open?.providers?.calls.keys.sorted() ?? [] where isOver(key) {
            self.awaitProvider(nil, at: key)
        }
    }

    static func timer(ofSleep key: String) -> String { "sleep-" + digest(key) }

    mutating func endWait(_ step: StepEnd) {
        guard let wait = self.record.open?.waits.byKey.removeValue(forKey: step.key) else { return }
        self.record.open?.waits.receivers.removeAll { $0.key == step.key }
        self.record.open?.waits.throttled.removeAll { $0 == step.key }
        var step = step
        // A replay must see what the function saw, also if the child completed before the cancel reached it.
        if let canceled = self.record.open?.waits.canceled, canceled.contains(step.key) {
            self.record.open?.waits.canceled = canceled.filter { $0 != step.key }
            let (effects, hasEffect, outline) = (step.effects, step.hasEffect, step.outline)
            let account = step.account ?? (step.error == nil ? EffectAccount.empty : nil)
            self.turn.release(step.blob)
            self.turn.release(step.findings?.attachments?.blob)
            step = StepEnd(key: step.key, error: .canceled, usage: step.usage)
            (step.effects, step.hasEffect, step.outline) = (effects, hasEffect, outline)
            step.account = account
        }
        if wait.child != nil { self.record.summary?.countChild(endingWith: step.error, hasRun: true) }
        step = self.recordEnd(of: step)
        self.reportWait(step, isOfActor: wait == .actor)
        if wait == .actor { self.turn.cancelTimer(Self.timer(ofSleep: step.key)) }
        let isOnlyChange = self.record.open?.questions == nil && self.record.open?.stop == nil
        if self.record.open?.questions != nil {
            if step.token != nil { self.turn.cancelTimer(Self.timer(ofSleep: step.key)) }
            self.settled([Question.id(at: step.key, of: self.turn.runID)])
        }
        self.wake(with: isOnlyChange ? step : nil)
    }

    /// A child's step ends when the child has, so that its usage is counted. Any other wait ends at once, and a message
    /// to an actor is not taken back.
    mutating func cancelWait(_ key: String) {
        guard let wait = self.record.open?.waits.byKey[key] else { return }
        if let child = wait.child { return self.cancelChild(child) }
        if wait == .timer { self.turn.cancelTimer(Self.timer(ofSleep: key)) }
        self.endWait(StepEnd(key: key, error: .canceled))
    }

    mutating func cancelChild(_ id: String) { self.turn.tell(SystemPath.run(id), RunActor.Command.cancel) }
}
