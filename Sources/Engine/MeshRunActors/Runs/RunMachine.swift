internal import MeshAPI
package import MeshCore
package import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

/// One turn of a run: the state machine behind `RunActor`.
///
/// An open run always has something that will move it on: a gate that will admit it, its `RunWork` with the
/// dispatcher, a wait, or a timer.
package struct RunMachine {
    private static let watchersMax = 16
    /// The size limit for the journal in an answer to a claim. The attempt reads the rest.
    private static let snapshotBytesMax = 256 << 10

    var record: RunRecord
    var turn: ActorTurn
    let host: any RunActorHost
    /// What the turn began with. Nil for a new run.
    private let before: RunRecord?
    private var isDeleted = false
    /// The words of the run, if it has ended in this turn.
    var sketch: WordSketch?
    /// The reply goes on with a snapshot of the run as the turn leaves it.
    private var repliesWithSnapshot = false
    /// Only the record and the journal of this turn are used.
    private var isForeseen = false

    var settings: RunSettings { self.host.runSettings }

    init(_ record: RunRecord, _ turn: ActorTurn, _ host: any RunActorHost, isNew: Bool = false) {
        self.record = record
        self.turn = turn
        self.host = host
        self.before = isNew ? nil : record
    }

    static func start(_ request: RunRequest, _ turn: ActorTurn, _ host: any RunActorHost, isForeseen: Bool = false)
        throws(MeshError) -> ActorTurn
    {
        guard turn.path.segments.count == 3, SystemPath.isSegment(request.agent) else {
            throw MeshError(.invalidArgument, "\(turn.path) cannot run this agent", accepted: .yes)
        }
        // What a run starts belongs to work that was accepted.
        if request.claim == nil, request.parent == nil, request.isDetached != true,
            request.lineage?.continuedFrom == nil,
            host.isBacklogFull(for: request.agent)
        {
            var turn = turn
            for blob in request.blobs { turn.release(blob) }
            turn.reply(RunActor.Admission.backlogIsFull)
            return turn
        }
        var open = OpenRun(gates: .init(all: request.gates), watchers: request.watchers, isScheduled: true)
        open.timeout = request.timeout.map { OpenRun.Timeout(limit: $0) }
        open.clock = request.ownTimeout.map(RunClock.init(limit:))
        open.delayEnd = request.delay.map { turn.now + $0 }
        open.costs = OpenRun.Costs(budget: request.budget, spent: request.spent, usage: request.usage ?? Usage())
        open.needsWorker = request.needsWorker
        open.waitsForVersion = request.waitsForVersion == true
        let created = request.created ?? turn.now
        var record = RunRecord(
            agent: request.agent, session: request.session, parent: request.parent, fingerprint: request.fingerprint,
            created: created, retention: request.retention, open: open)
        record.keyMarker = request.keyMarker
        record.digitsDigest = request.digitsDigest
        record.attachments = request.attachments
        record.tags = request.tags
        record.actor = request.actor
        record.code = request.code
        record.release = request.definition.release
        record.lineage = request.lineage
        record.isDetached = request.isDetached
        record.undo = request.undo
        record.inheritsCode = request.inheritsCode
        record.workspace = request.workspace
        record.hasChildList = true
        record.trace = RunTrace(
            run: turn.runID, created: created, continuing: request.traceparent,
            sampler: host.sampler)
        record.owner = request.owner
        record.tokensPerDay = request.tokensPerDay
        if !host.runSettings.isEphemeral { record.order = RunKeys.order(at: turn.now) }
        record.summary = RunSummary(
            bytes: request.attachments?.blob?.size ?? 0, earlierUsage: request.usage, begun: request.begun)
        var run = RunMachine(record, turn, host, isNew: true)
        run.isForeseen = isForeseen
        if !isForeseen { run.turn.store(request.definition, as: RunActor.definitionKey) }
        if let callbacks = request.callbacks { run.turn.store(callbacks, as: RunCallbacks.key) }
        run.turn.own(request.attachments?.blob)
        for webhook in request.webhooks ?? [] { try run.changeWebhooks(put: webhook, remove: nil) }
        run.append(.accepted(input: request.input, variables: request.variables, blob: request.large?.blob))
        if let fork = request.fork { run.hold(for: fork) } else { run.open() }
        // A child or an ephemeral call that has a time of creation is executing already.
        guard let claim = request.claim, request.created != nil || !run.isHeldBack,
            case .accepted = run.claim(dispatch: 1, claim)
        else {
            run.turn.reply(RunActor.Admission.started)
            return run.commit()
        }
        run.turn.reply(RunActor.Admission.started)
        // A child's start is a message of its parent, whose answer nobody reads.
        run.repliesWithSnapshot = request.parent == nil
        run.turn.answer.isDeferrable = request.parent != nil && request.created != nil
        var turn = run.commit()
        if request.parent != nil, request.created == nil {
            turn.notify(claim.host, of: .launch(token: claim.token), lines: Self.launchSnapshot(of: turn))
        }
        return turn
    }

    /// The signals that the run inherits are the turn's entry.
    mutating func open() {
        self.adoptSignals(self.turn.entries.first)
        self.tellOrigin(isOpen: true)
        // The parent is waiting, so the timeout of its call counts while the child is queued.
        if let parent = self.record.parent, parent.hasDefaultTimeout != true { self.startTimeout() }
        guard let end = self.record.open?.delayEnd, end > self.turn.now else { return self.enterNextGate() }
        self.record.open?.phase = .delayed
        self.turn.setTimer("delay", after: end - self.turn.now, RunActor.Command.delayEnded)
    }

    /// The snapshot that a start with a claim and a time of creation will leave.
    package static func foresee(_ request: RunRequest, as run: String, _ host: any RunActorHost) throws(MeshError)
        -> [[UInt8]]
    {
        let turn = try self.start(
            request, ActorTurn(path: SystemPath.run(run), now: wallClock()), host, isForeseen: true)
        return [turn.state[RunActor.recordKey] ?? []] + SegmentedLog.page(from: 0, in: turn.state)
    }

    /// The record and the first entries of the journal, as a `read` would answer.
    private static func launchSnapshot(of turn: ActorTurn) -> [[UInt8]] {
        turn.snapshot(bytesMax: Self.snapshotBytesMax)
    }

    mutating func handle(_ command: RunActor.Command) throws(MeshError) {
        self.turn.reply(true)
        switch command {
        case .start(let request):
            guard self.record.isRepeated(by: request) else {
                throw MeshError(
                    .conflict,
                    "this idempotency key belongs to run \(self.turn.runID), which has a different input, context, session, user or base",
                    hint: "use a new key for a new request")
            }
            for webhook in request.webhooks ?? [] { try self.changeWebhooks(put: webhook, remove: nil) }
            for blob in request.spareBlobs(beside: self.record, accepted: self.turn.state[SegmentedLog.key(0)]) {
                self.turn.release(blob)
            }
            self.repliesWithSnapshot = request.claim != nil && request.claim?.token == self.record.open?.claim?.token
            self.turn.reply(RunActor.Admission.repeated)
        case .read, .passOn: break
        case .watch(let node): self.watch(from: node)
        case .cancel: self.cancel()
        case .interrupt: self.interrupt()
        case .join(let turn): self.join(turn)
        case .turnEnded(let turn, let end): self.end(with: turn, as: end)
        case .leftOut(let gate, let history): self.leftOut(gate: gate, history: history)
        case .signal(let signal, let token): try self.receive(signal, token: token)
        case .copy(let index): try self.copyEntries(from: index)
        case .handOver(let retry, let progress): self.handOver(to: retry, progress: progress)
        case .warn(let warning): warning.add(to: &self.record.warnings)
        case .progress(let attempt, let value): if attempt == self.record.attempts { self.record.reported = value }
        case .takeOver: self.takeOver()
        case .discard: try self.discard()
        case .succeeded(let run, let isOpen): self.succeeded(by: run, isOpen: isOpen)
        case .skipUndo: self.giveUpUndo(because: "it was canceled again while it waited for fitting code")
        case .undoOverdue: self.giveUpUndo(because: "no worker completed it within an hour")
        case .webhooks(let put, let remove): try self.changeWebhooks(put: put, remove: remove)
        case .fail(let error): self.stop(RunEnd(status: .failed, error: error))
        case .delete: try self.delete()
        case .expired: if self.record.lineage?.isOpen != true { try self.expire() }
        case .claim, .claimClosing:
            let verdict = self.handleAttempt(command)
            let definition = verdict == .stale ? nil : self.turn.state[RunActor.definitionKey]
            self.repliesWithSnapshot = definition != nil
            self.turn.reply(verdict, entries: definition.map { [$0] } ?? [])
        case .renew, .release, .begin, .end, .record, .cancelWait, .awaitProvider, .returnSignal, .park, .finish,
            .beginWorkspace, .write, .append:
            let verdict = self.handleAttempt(command)
            self.turn.reply(verdict)
        case .joined(let end, let next):
            _ = self.handleAttempt(end)
            let verdict = self.handleAttempt(next)
            self.turn.reply(verdict)
        case .admitted(let gate, _, _) where gate.hasSuffix(ProviderWaits.gateSuffix):
            if self.record.open?.providers?.admit(by: gate) == true { self.wake() }
        case .admitted(let gate, let history, let user):
            // A run that names no user acts for the session's.
            if let user, self.record.tags?.user == nil, self.record.open?.awaitedGate?.path == gate {
                self.record.tags = self.record.tags ?? RunTags()
                self.record.tags?.user = user
            }
            if !self.divertAdmission(by: gate, history: history) { self.admitted(by: gate, history: history) }
        case .refused where self.record.open?.closing != nil && self.record.open?.gates.admitted != 0: break
        case .refused(let error) where self.record.open?.providers != nil && error.has(.overloaded):
            self.stop(RunEnd(status: .failed, error: error))
        case .refused(let error):
            guard self.record.attempts == 0 || self.record.open?.awaitedGate != nil else { return }
            self.finish(RunEnd(status: .failed, error: error))
        case .indexed(let slot):
            self.record.slot = slot
            self.turn.updateIndex(slot, self.record.slotEntry(of: self.turn.runID))
        case .waitEnded(let step, let isKnown):
            self.endWait(step)
            self.turn.answer.isDeferrable = isKnown == true && self.record.open?.claim != nil
        case .actorAnswered(let ticket, let end):
            if self.awaits(ticket) { self.endWait(end) } else { self.turn.release(end.blob) }
        case .adopt(let callbacks): self.turn.store(callbacks, as: RunCallbacks.key)
        case .answer(let step, let audit):
            if let audit, self.record.open?.waits.byKey[step.key] != nil {
                self.turn.tell(AuditActor.path, AuditActor.Command.settle(id: step.token ?? step.key, [audit]))
            }
            self.endWait(step)
        case .throttled(let key, let isThrottled):
            self.record.open?.waits.throttled.removeAll { $0 == key }
            if isThrottled, self.record.open?.waits.byKey[key] != nil { self.record.open?.waits.throttled.append(key) }
        case .asked(let question): self.asked(question)
        case .settled(let questions): self.settled(questions)
        case .spent(let usage): self.spent(usage)
        case .counted(let count): self.counted(count)
        case .reviewLimits:
            self.reviewLimits()
            self.releaseSlot()
        case .timedOut:
            guard let open = self.record.open, open.questions == nil, let timeout = open.timeout else { return }
            // The pause has begun after the run's last turn. This turn ends by stopping its clock.
            if self.isPausedChild, self.record.parent?.hasDefaultTimeout == true { return self.startTimeout() }
            self.timeOut(after: timeout.limit)
        case .clockRanOut:
            guard let clock = self.record.open?.clock, clock.since != nil else { return }
            self.timeOut(after: clock.limit)
        case .delayEnded:
            guard case .delayed = self.record.open?.phase else { return }
            self.record.open?.phase = .gated
            self.enterNextGate()
        case .stopOverdue:
            guard self.record.open?.closing == nil else { return self.giveUpClosing() }
            guard let stop = self.record.open?.stop else { return }
            // The run does not end while its attempt may still begin a step.
            guard case let left = self.leaseLeft, left > 0 else { return self.finish(stop) }
            self.turn.setTimer("stop", after: left, RunActor.Command.stopOverdue)
        case .retryStalled: if self.record.open?.isParked == true { self.wake() }
        case .tryCode(let codes):
            guard self.record.open?.isParked == true, self.record.open?.stall != nil else { return }
            self.record.open?.stall?.trial = codes.first
            self.record.open?.stall?.tried.removeAll(where: codes.contains)
            self.wake()
        }
    }

    /// Stores the record and what is derived from it, and notifies the watchers if the journal has grown.
    consuming func commit() -> ActorTurn {
        if !self.isForeseen {
            var record = self.record
            RunKeys(before: self.before, isDeleted: self.isDeleted, sketch: self.sketch)
                .write(of: &record, in: &self.turn)
            self.record.changed = record.changed
        }
        guard !self.isDeleted else { return self.turn }
        self.updateClock()
        let stored = JSON.encode(self.record)
        if self.turn.state[RunActor.recordKey] != stored { self.turn.state[RunActor.recordKey] = stored }
        if !self.isForeseen { self.host.recentRecords.keep(self.record, of: self.turn.runID, storedAs: stored) }
        if self.repliesWithSnapshot {
            self.turn.answer.reply = Lines.join(line: self.turn.answer.reply, Self.launchSnapshot(of: self.turn))
        }
        if !self.isForeseen, case let work = self.record.work, work != self.before?.work {
            let run = self.turn.runID
            let bytes = work.map { JSON.encode($0) }
            self.turn.write(bytes, toPartition: RunWork.prefix + run)
            self.turn.answer.notices.append(self.host.notice(ofWork: bytes, of: run))
        }
        guard let before = self.before,
            self.record.journal.count > before.journal.count
                || self.record.open?.stall?.reason != before.open?.stall?.reason
        else { return self.turn }
        let hasSettled = self.record.open == nil || self.record.open?.questions != before.open?.questions
        if hasSettled { self.notifyWebhooks() }
        if hasSettled, self.record.open != nil { self.tellOrigin(isOpen: true) }
        // Only the caller of a root waits for its status.
        let bringsEnd = self.record.open == nil && self.record.parent == nil
        for (index, node) in (before.open?.watchers ?? []).enumerated() {
            self.turn.notify(node, of: .journal(self.turn.runID))
            guard hasSettled else { continue }
            let lines =
                bringsEnd && index == 0
                ? [stored] + SegmentedLog.page(from: 0, in: self.turn.state, bytesMax: ActorTurn.noticeBytesMax) : []
            self.turn.notify(node, of: .status(self.turn.runID), lines: lines)
        }
        return self.turn
    }

    private var isPausedChild: Bool {
        guard self.record.parent != nil, self.record.attempts == 0, case .queued = self.record.open?.phase else {
            return false
        }
        return self.host.isPaused(self.record.agent)
    }

    private mutating func updateClock() {
        if self.isPausedChild { self.record.open?.waits.wasPaused = true }
        if self.record.attempts > 0 { self.record.open?.waits.wasPaused = nil }
        if let parent = self.record.parent, let isThrottled = self.record.open?.isThrottled,
            isThrottled != (self.before?.open?.isThrottled ?? false)
        {
            if parent.hasDefaultTimeout == true { self.record.open?.moveTimeoutToClock(in: &self.turn) }
            if parent.isTimed == true { self.tellParent(.throttled(step: parent.step, isThrottled)) }
        }
        if self.record.open?.clock != nil { self.record.open?.updateClock(in: &self.turn) }
    }

    mutating func append(_ entry: JournalEntry) {
        self.noteEffects(of: entry)
        if let change = entry.workspaceChange {
            self.record.workspace = self.record.workspace ?? change.start ?? change.before
            self.turn.hold(change.packs, in: change.after.store, as: self.turn.runID)
        }
        let line = JSON.encode(entry)
        let index = self.record.journal.count
        self.record.summary?.note(entry, at: index, bytes: line.count)
        self.record.journal.append(line, blob: entry.blob, attached: entry.attached, in: &self.turn)
    }

    private mutating func watch(from node: String) {
        guard let watchers = self.record.open?.watchers, !watchers.contains(node) else { return }
        self.record.open?.watchers = (watchers + [node]).suffix(Self.watchersMax)
    }

    mutating func startTimeout(after left: UInt64? = nil) {
        guard let timeout = left ?? self.record.open?.timeout?.limit else { return }
        self.record.open?.timeout?.due = self.turn.now + timeout
        self.turn.setTimer("timeout", after: timeout, RunActor.Command.timedOut)
    }

    /// A retention that was raised meanwhile keeps the run for the difference.
    private mutating func expire() throws(MeshError) {
        let due = self.record.changed.map { $0 + self.record.retention } ?? 0
        if self.turn.postponeAfterJump("expiry", notDueBefore: due, RunActor.Command.expired) { return }
        let retention = self.host.retention(of: self.record).wholeMilliseconds
        guard retention > self.record.retention else { return try self.delete() }
        self.turn.setTimer("expiry", after: retention - self.record.retention, RunActor.Command.expired)
        self.record.retention = retention
    }

    mutating func delete() throws(MeshError) {
        guard self.record.open == nil else {
            throw MeshError(
                .conflict, "run \(self.turn.runID) has not ended",
                hint: "cancel it first: 'meshnode runs cancel \(self.turn.runID)'")
        }
        if let lineage = self.record.lineage, lineage.isOpen == true {
            throw MeshError(
                .conflict,
                "run \(self.turn.runID) goes on as \(lineage.successor ?? ""), which is reached through its id",
                hint: "cancel it first: 'meshnode runs cancel \(self.turn.runID)'")
        }
        self.record.journal.removeSegments(in: &self.turn)
        if let store = self.record.workspace?.store { self.turn.release(self.turn.runID, in: store) }
        if let slot = self.record.slot { self.turn.updateIndex(slot, nil) }
        self.turn.cancelTimer("expiry")
        self.turn.removeState()
        self.isDeleted = true
    }
}
