package import MeshAPI
package import MeshJournal
package import MeshRunActors
package import MeshRuns
internal import MeshStore
internal import Synchronization

// How an attempt takes a step: it returns the recorded end, or executes the step and records it.
extension Attempt {
    package enum StepMode: Equatable {
        /// Its start is recorded before it executes.
        case plain
        /// Like `plain`, and it is not executed again after an interruption.
        case once
        /// Its start is recorded when it streams or takes long. A short step then needs one commit instead of two.
        case lazy
        /// Like `lazy`, and it does not keep the run from parking.
        case background
        /// Like `lazy`, and its worker has begun it under a grant. A drain lets it end.
        case begun(ContinuousClock.Instant)
    }

    /// A lazy step shows in its run within this time.
    private static let announceAfter = Duration.milliseconds(50)

    func substitute(for start: StepStart, _ step: StepIdentity? = nil, asking: Question? = nil) async throws -> StepEnd?
    {
        self.isDryRun ? nil : try await self.interceptor?.substitute(for: start, step, asking: asking, in: self)
    }

    /// The end of a step that this attempt executes itself.
    package func execute(_ start: StepStart, mode: StepMode = .plain, _ body: (RunStep) async throws -> JSONValue)
        async throws
        -> StepEnd
    {
        try await self.executeChanging(start, mode: mode) { StepResult(try await body($0)) }
    }

    /// Like `execute`, for a body that may change the workspace.
    func executeChanging(_ start: StepStart, mode: StepMode, _ body: (RunStep) async throws -> StepResult<JSONValue>)
        async throws -> StepEnd
    {
        var start = start
        let placed = try await self.place(&start, isOnce: mode == .once)
        let end = if let placed { self.noted(placed) } else { try await self.executePlaced(start, mode: mode, body) }
        self.noteOutcome(end, of: start)
        return end
    }

    private func executePlaced(
        _ start: StepStart, mode: StepMode, _ body: (RunStep) async throws -> StepResult<JSONValue>
    ) async throws -> StepEnd {
        var start = start
        let known = try await self.knownStep(start)
        if let end = known?.end { return self.noted(try await self.values.whole(end)) }
        try await self.stopIfDryRun(at: start)
        let isSettled = start.facts?.isSettled == true && known == nil
        let afterWrites = isSettled ? nil : self.errorForEarlierWrites(of: start, known: known)
        let mode = afterWrites == nil ? mode : .once
        if mode == .once {
            start.markOnce()
            self.notePossibleEffect()
        }
        let wasRetried = mode == .once && !isSettled && self.record.lineage?.hasBegun(start) == true
        if mode == .background {
            self.mark(&start)
            return try await self.executeLazily(start, body)
        }
        if case .begun(let since) = mode {
            return try await self.inTurn(start, hasBegun: true) { try await self.executeLazily($0, since: since, body) }
        }
        return try await self.inTurn(start) { start in
            try await self.enforceBudgets(before: start)
            // A slot must be recorded before its key is used.
            guard mode != .lazy || start.slot != nil else {
                try await self.holdLease()
                return try await self.executeLazily(start, body)
            }
            if self.commits.overlapsStart(of: start) { return try await self.executeWhileBeginning(start, body) }
            let step = try await self.withLiveStep(start) { live in
                try await self.begin(start, nil)
                guard afterWrites == nil, mode != .once || known == nil && !wasRetried else {
                    return await self.observer.observe(start, of: self) {
                        await self.unknownEnd(
                            of: start, afterWrites ?? self.outcomeUnknown(start, wasRetried: wasRetried))
                    }
                }
                return try await self.executeUnderLease(start, live, body)
            }
            try await self.commits.end(step, with: .end(attempt: self.number, step: step.end))
            return self.noted(step.end)
        }
    }

    /// Does not wait for the commit of the step's start, so the end brings that along in case it arrives first.
    private func executeWhileBeginning(_ start: StepStart, _ body: (RunStep) async throws -> StepResult<JSONValue>)
        async throws -> StepEnd
    {
        let ordinal = self.nextOrdinal()
        let step = try await self.withLiveStep(start) { live in
            let beginning = Task.immediate {
                try await self.commit(.begin(attempt: self.number, ordinal: ordinal, step: start, wait: nil))
            }
            defer { beginning.cancel() }
            return try await self.executeUnderLease(start, live, body)
        }
        let end = self.noted(step.end)
        let lasted = step.ended - min(step.began, step.ended)
        try await self.commits.end(
            step, with: .record(attempt: self.number, ordinal: ordinal, start: start, end: end, milliseconds: lasted))
        if start.guardrails != nil { self.observer.keep(guardrails: nil) }
        return end
    }

    private func executeUnderLease(
        _ start: StepStart, _ live: LiveStep, _ body: (RunStep) async throws -> StepResult<JSONValue>
    ) async throws -> Telemetry.Step {
        try await self.holdLease()
        let step = RunStep(key: start.key, idempotencyKey: self.idempotencyKey(of: start), live: live)
        return await self.observer.observe(start, of: self) { await self.end(of: step, start, live, body) }
    }

    /// The end of a step that the node takes beside a model's step. No function asks for it, so no replay waits for it.
    func executeBeside(_ start: StepStart, _ body: (RunStep) async throws -> JSONValue) async throws -> StepEnd {
        if let end = self.recordedEnd(of: start.key), end.error == nil { return try await self.values.whole(end) }
        try Task.checkCancellation()
        var start = start
        self.mark(&start)
        return try await self.executeLazily(start) { StepResult(try await body($0)) }
    }

    /// Returns once no other attempt can have taken the run, and none can for a moment.
    ///
    /// An accepted command proves that only until its lease ends, since the node may have been frozen meanwhile.
    func holdLease() async throws {
        var lease = self.service.settings.lease
        while self.state.withLock({ $0.lease.end <= .now }) {
            try await self.commit(.renew(attempt: self.number, milliseconds: lease.wholeMilliseconds), lease: lease)
            lease = min(lease * 2, Leases.lengthMax)
        }
    }

    /// - Parameter begun: when a worker has begun the step, with an idempotency key that it has derived itself.
    func executeLazily(
        _ start: StepStart, since begun: ContinuousClock.Instant? = nil,
        _ body: (RunStep) async throws -> StepResult<JSONValue>
    ) async throws -> StepEnd {
        let ordinal = self.nextOrdinal()
        let since = begun ?? .now
        let idempotencyKey = begun == nil ? self.idempotencyKey(of: start) : ""
        let step = await self.withLiveStep(start) { live in
            // The run actor ignores this command if it arrives after the step's end.
            let announcer = DeferredTask(within: Self.announceAfter) {
                try? await self.commit(
                    .begin(attempt: self.number, ordinal: ordinal, step: self.belated(start), wait: nil))
            }
            defer { announcer.cancel() }
            let step = RunStep(key: start.key, idempotencyKey: idempotencyKey, live: live) { announcer.start() }
            return await self.observer.observe(start, of: self) {
                await self.end(of: step, start, live, body)
            }
        }
        let lasted = (ContinuousClock.now - since).wholeMilliseconds
        let end = self.noted(step.end)
        try await self.commit(
            .record(attempt: self.number, ordinal: ordinal, start: self.belated(start), end: end, milliseconds: lasted),
            reporting: step)
        return end
    }

    /// Readers learn of a step from the journal, so its buffer exists first.
    private func withLiveStep<Result>(_ start: StepStart, _ body: (LiveStep) async throws -> Result) async rethrows
        -> Result
    {
        let name = RunService.name(ofStep: start.key, attempt: self.number, run: self.id)
        return try await self.service.live.withLiveStep(named: name, body)
    }

    private func idempotencyKey(of step: StepStart) -> String {
        self.state.withLock { $0.history.record.idempotencyKey(of: step, in: self.id) }
    }

    /// The end of a step that the run actor carries out: a child run, a sleep, a question or a signal.
    package func wait(_ start: StepStart, prompt: String? = nil, for makeWait: () throws -> RunActor.Wait) async throws
        -> StepEnd
    {
        let known = try await self.knownStep(start, prompt: prompt)
        if let end = known?.received, self.state.withLock({ $0.replay.order?.isExact == true }) { return end }
        if let end = known?.end { return try await self.values.whole(end) }
        try await self.stopIfDryRun(at: start)
        defer { self.leaveQueue(start.key) }
        if known?.start.isWait != true {
            var start = try await self.queue(start, in: start.kind == .agent ? .children : .timers)
            let earlier = start.earlierChild ?? known?.start.earlierChild
            start.childCall?.earlierRun = earlier
            if let facts = known?.start.facts {
                start.facts?.hadEffect = facts.hadEffect
                start.facts?.outline = facts.outline
            }
            let wait: RunActor.Wait
            do { wait = try makeWait() } catch {
                // The failure is recorded, so that a replay sees it even if its cause is gone.
                return try await self.execute(start) { _ in throw error }
            }
            try await self.whileBusy(with: start) { start in
                if case .child(let request) = wait {
                    try await self.begin(start, child: request)
                } else {
                    try await self.begin(start, wait)
                }
            }
        }
        self.change { state in
            state.noteActivity()
            state.waits.suspend(at: start.key)
        }
        defer {
            // The run must not park before the next step has its place.
            self.leaveQueue(start.key)
            let wakes = self.state.withLock { state in
                state.noteActivity()
                self.children.withLock { $0.endWatch(of: start.key) }
                state.waits.resume(at: start.key)
                return state.awaitsStepEnd
            }
            if wakes || self.actors.mesh.isDraining { self.inbox.signal.fire() }
        }
        let end: StepEnd
        do { end = try await self.inbox.value(for: start.key) { self.recordedEnd(of: start.key) } } catch {
            // A child that is canceled may have had effects.
            self.notePossibleEffect()
            try await self.commit(.cancelWait(attempt: self.number, key: start.key))
            throw error
        }
        return try await self.values.whole(end)
    }

    /// Like `wait`, for a step that the function asks for. A retry may find it among the steps of an earlier run.
    func placeAndWait(
        _ start: StepStart, isOnce: Bool = false, prompt: String? = nil, item: String? = nil,
        earlierTries: [String] = [], for makeWait: (StepStart) throws -> RunActor.Wait
    ) async throws -> StepEnd {
        var start = start
        let end: StepEnd
        do {
            var placed = try await self.place(&start, isOnce: isOnce, prompt: prompt, item: item)
            if placed == nil { placed = try await self.link(&start, toTries: earlierTries) }
            end = if let placed { placed } else { try await self.wait(start, prompt: prompt) { try makeWait(start) } }
        } catch {
            self.noteOutcome(StepEnd(key: start.key, error: .canceled), of: start)
            throw error
        }
        self.noteOutcome(end, of: start)
        return end
    }

    /// It may be abridged.
    func recordedEnd(of key: String) -> StepEnd? {
        self.state.withLock { $0.history.steps[key]?.end ?? self.inbox.end(of: key) }
    }

    /// Returns once the step may begin. The caller leaves the queue, also if this throws.
    private func queue(_ start: StepStart, in lane: StepQueue.Lane?) async throws -> StepStart {
        let key = start.key
        let isInStep = StepActivity.current != nil
        let mayBegin = self.state.withLock { $0.waits.enterQueue(key, in: lane, isInStep: isInStep, $0.history) }
        guard !mayBegin else { return start }
        _ = try await self.inbox.value(for: key) { self.state.withLock { $0.waits.queue.holders[key] } }
        var start = start
        start.isBeside = true
        return start
    }

    private func leaveQueue(_ key: String) { self.state.withLock { $0.waits.leaveQueue(key) }.map(self.inbox.wake) }

    /// Like `whileBusy`, once there is room for the step.
    func inTurn(_ start: StepStart, hasBegun: Bool = false, _ body: (StepStart) async throws -> StepEnd)
        async throws -> StepEnd
    {
        defer { self.leaveQueue(start.key) }
        return try await self.whileBusy(with: try await self.queue(start, in: nil), hasBegun: hasBegun, body)
    }

    /// On a node or a worker that is being drained, an attempt that has made progress begins no further step.
    /// Steps inside a step in progress still begin, since that one could not end otherwise.
    private func whileBusy<Result>(
        with start: StepStart, hasBegun: Bool = false, _ body: (StepStart) async throws -> Result
    ) async throws
        -> Result
    {
        if !hasBegun { try Task.checkCancellation() }
        let isDraining = self.actors.mesh.isDraining
        var start = start
        self.mark(&start)
        if self.calls.withLock({ [key = start.key] in $0.isInsideLentFrame(key) }) { start.isInner = true }
        let isInStep = StepActivity.current != nil
        let mayBegin = self.state.withLock {
            $0.begin(&start, hasBegun: hasBegun, isInStep: isInStep, isNodeDraining: isDraining)
        }
        do {
            defer {
                let wakes = self.state.withLock { state in
                    state.busy.end(start.key)
                    state.noteActivity()
                    return state.awaitsStepEnd
                }
                if wakes || self.actors.mesh.isDraining { self.inbox.signal.fire() }
            }
            if mayBegin { return try await body(start) }
        }
        try await self.suspend()
    }

    func stopIfDryRun(at start: StepStart) async throws {
        guard self.isDryRun else { return }
        self.change { state in
            state.noteActivity()
            state.replay.stop(start.key)
        }
        try await self.suspend()
    }

    /// The step waits for a model's provider until `endThrottle`.
    func throttle(_ place: WaitingStep.Place) {
        self.change { state in
            state.noteActivity()
            state.waits.throttle(place)
        }
    }

    func endThrottle(of key: String) {
        self.change { state in
            state.waits.endThrottle(of: key)
            state.noteActivity()
        }
    }

    /// How many steps wait at the same gate ahead of this one.
    func throttledCount(before place: WaitingStep.Place) -> Int {
        self.state.withLock { $0.waits.throttled.prefix { $0.key != place.key }.count { $0.gate == place.gate } }
    }

    /// Until the function is canceled, which happens at the latest when the attempt ends.
    func suspend() async throws -> Never {
        let silence = Signal(period: .seconds(60))
        while true { try await silence.wait(after: 0) }
    }

    func begin(_ start: StepStart, _ wait: RunActor.Wait?, onSent: () -> Void = {}) async throws {
        try await self.commit(
            .begin(attempt: self.number, ordinal: self.nextOrdinal(), step: start, wait: wait), onSent: onSent)
        if start.guardrails != nil { self.observer.keep(guardrails: nil) }
    }

    func record(_ start: StepStart, _ end: StepEnd) async throws {
        try await self.commit(
            .record(attempt: self.number, ordinal: self.nextOrdinal(), start: start, end: end, milliseconds: 0))
    }

    func append(_ entries: [JournalEntry]) async throws {
        try await self.commit(.append(attempt: self.number, ordinal: self.nextOrdinal(), entries))
    }

    private func nextOrdinal() -> Int { self.state.withLock { $0.busy.nextOrdinal() } }

    /// Also in a canceled task, which still records its partial text. Throws unless the command was accepted.
    func commit(
        _ command: RunActor.Command, reporting step: Telemetry.Step? = nil, lease: Duration? = nil,
        onSent: () -> Void = {}
    )
        async throws
    {
        guard !self.isDryRun, !self.isClosed else { throw CancellationError() }
        let renewed = AttemptLease(lease ?? self.service.settings.lease, from: .now)
        let sending = Task.immediate { try await self.send(command) }
        onSent()
        let verdict = try? await sending.value
        // The end of a step is recorded even if the answer is `declined`.
        if let step, let verdict, verdict != .stale { self.service.telemetry?.report(step, of: self) }
        switch verdict {
        case .accepted: self.state.withLock { $0.lease.extend(to: renewed) }
        case .declined:
            // The run is stopping. The supervisor cancels the function once it has read why.
            self.inbox.invalidate()
            try await self.suspend()
        case .stale, nil:
            self.abandon()
            throw CancellationError()
        }
    }

    /// A server may show a team's secret to a tool that has not sent it. The team chooses these texts, so they are
    /// removed only where both the run and the agent are its own.
    func teamsRedactor(forStepOfKind kind: StepKind) -> Redactor {
        // A sandbox's proxy changes no response, so an echo could reach any caller of a shared agent, also in a file.
        if kind == .tool, !self.record.isDraft, let team = self.service.permissions.namespace(of: self.agent),
            self.service.engine.agent(self.agent)?.hasNetwork == true
        {
            return SecretVault.redactor(of: team)
        }
        guard kind == .tool, let team = self.record.tags?.namespace,
            case let redactor = SecretVault.redactor(of: team), !redactor.isEmpty,
            self.record.isDraft || self.service.permissions.namespace(of: self.agent) == team
        else { return Redactor() }
        return redactor
    }

    private func end(
        of step: RunStep, _ start: StepStart, _ live: LiveStep, _ body: (RunStep) async throws -> StepResult<JSONValue>
    )
        async -> StepEnd
    {
        let kind = start.kind
        var end = StepEnd(key: step.key)
        do {
            let returned = try await body(step)
            let result = returned.value
            try result.checkSize(as: "the result of step \(step.key)")
            let redactor = Secrets.redactor
            let ofTeam = self.teamsRedactor(forStepOfKind: kind)
            let shown = ofTeam.redact(redactor.redact(result))
            if !redactor.isEmpty || !ofTeam.isEmpty, shown != result {
                StepActivity.current?.warn("a secret in the result is recorded as [redacted]")
            }
            end.result = result == .null ? nil : RawJSON(shown)
            end.findings = self.findings.withLock { $0.end(step.key, returning: returned.files.findings) }
        } catch {
            self.abandon(ifMeshFailed: error)
            let shown = self.teamsRedactor(forStepOfKind: kind).redact(AgentError(wrapping: error))
            end.error = Task.isCancelled ? .canceled : Secrets.redactor.redact(shown)
        }
        end.usage = step.usage
        if step.hasReadKey, start.facts != nil, start.mayTakeEffect { end.hasEffect = true }
        end.failedRequests = self.tries.withLock { $0.failedRequests.removeValue(forKey: step.key) }
        if kind == .tool { end.network = self.effects.withLock { $0.takeNetworkUse(at: step.key) } }
        end.progressEnd = live.progressEnd
        // A worker's step keeps its writes even if it fails.
        end.files = step.files.withLock { $0 }
        end.changes = step.changes.withLock { $0 }.map { RawJSON(Secrets.redactor.redact($0)) }
        if let (text, first) = live.text, (try? JSONValue.string(text).checkSize(as: "")) != nil {
            end.text = text.isEmpty ? nil : text
            end.firstItem = first == 0 ? nil : first
        } else {
            end.error = AgentError(
                .tooLarge,
                "step \(step.key) streamed more than \(AgentLimits.valueBytesMax >> 20) MiB or a million chunks")
        }
        return end
    }

    /// A lazy step, or a child that waits for a slot, may enter the journal after the failure of a later step. A retry must
    /// not take it for a reaction to that.
    func belated(_ start: StepStart) -> StepStart {
        var start = start
        if self.state.withLock({ $0.busy.besideFailure.contains(start.key) }) { start.isBeside = true }
        return start
    }

    private func noted(_ end: StepEnd) -> StepEnd {
        if let error = end.error, error != .canceled { self.state.withLock { $0.busy.noteFailure(of: end.key) } }
        if end.text != nil { self.state.withLock { $0.results.noteText(of: end) } }
        return end
    }
}
