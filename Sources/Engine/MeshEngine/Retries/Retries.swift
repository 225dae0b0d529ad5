internal import MeshAPI
internal import MeshCore
package import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import MeshWorkspaces

/// Retries and forks runs.
package struct Retries: CallerService {
    package enum AnswerUse: Sendable { case fork, settlement }
    package typealias AnswerCheck = @Sendable ([RunHistory.Step], RunHistory, AnswerUse) async throws -> Void

    package let service: AgentService
    /// Throws unless the caller may answer the questions of these steps and of their descendants.
    let checkAnswers: AnswerCheck

    package init(service: AgentService, checkingAnswersWith check: @escaping AnswerCheck = { _, _, _ in }) {
        self.service = service
        self.checkAnswers = check
    }

    package struct Retry: Sendable {
        package var id: String
        /// The keys of the completed steps that it does not keep.
        package var discards: [String]
    }

    package static let writesWarning = "the earlier run has sent network writes that stay in effect"
    private static let trialWait = Duration.seconds(20)

    /// Starts a run that has the journal of this one up to a step.
    ///
    /// Without a step to fork from, or for a stalled run or a batch that has not completed, the new run takes over from this
    /// one, which is possible once. Otherwise it is a fork, and this run stays as it is.
    package func retry(_ id: String, _ request: RetryRequest = RetryRequest()) async throws -> Retry {
        try self.caller.checkMayChange()
        if let open = try await self.settleStalledChildren(of: id, request) { return open }
        var backoff = PollBackoff(for: Self.trialWait)
        repeat {
            if let retry = try await self.tryRetry(id, request) { return retry }
        } while try await backoff.wait()
        throw MeshError(
            .conflict, "run \(id) is being tried on a worker's code, and was not retried",
            hint: "try again; 'meshnode runs show \(id)' shows it")
    }

    /// What `retry` would execute again. It changes nothing.
    package func preview(_ id: String, _ request: RetryRequest = RetryRequest()) async throws -> RetryPreview {
        var preview = RetryPreview()
        let stalled = request.from == nil ? try await self.stalledChildren(of: id) : []
        for (prefix, child) in stalled { try await preview.add(child, request, below: prefix, in: self.service) }
        guard stalled.isEmpty else { return preview }
        let history = try await self.source(id, from: request.from).history
        try await preview.add(history, self.notingUndo(of: history, in: request), below: "", in: self.service)
        return preview
    }

    private func notingUndo(of run: RunHistory, in request: RetryRequest) async throws -> RetryRequest {
        var request = request
        request.isUndoneByAncestor = try await Descendants(readingWith: self.service).wasUndoneByAncestor(run)
        return request
    }

    /// The run whose journal a retry copies.
    func source(_ id: String, from step: String?) async throws -> (history: RunHistory, takesOver: Bool) {
        // The copy needs the values that the caller may not read. The new run conceals them too.
        guard try await self.service.record(of: id) != nil, var history = try await self.actors.history(of: id) else {
            throw MeshError.noRun(id)
        }
        try self.service.permissions.checkMayUse(history.agent)
        if let turn = history.record.joined {
            return try await self.source(turn, from: step)
        }
        try await self.checkIsNotRewound(history)
        if let undone = history.record.undoneRun {
            throw MeshError(.conflict, "run \(history.id) only undoes run \(undone)", hint: "retry its parent")
        }
        let hasStep = step != nil && history.steps.values.contains { $0.start.key == step || $0.start.name == step }
        if !hasStep, history.record.continuation != nil {
            history = try await self.actors.history(of: try await self.service.latest(of: id)) ?? history
        }
        guard history.record.tags?.evaluation == nil else {
            throw MeshError(.conflict, "run \(history.id) belongs to an evaluation", hint: "evaluate its case again")
        }
        try history.checkHasKeptEarlierRuns()
        try history.checkHasRecognizableSteps()
        let isUnfinishedBatch = history.record.rows != nil && history.status != .completed
        let takesOver = step == nil || history.record.open?.stall != nil || isUnfinishedBatch
        if takesOver { try self.checkCanHandOver(history) }
        return (history, takesOver)
    }

    /// Nil if the run could not hand over. A stalled run tries each worker's code, and such an attempt may execute a step.
    private func tryRetry(_ id: String, _ request: RetryRequest) async throws -> Retry? {
        let (history, takesOver) = try await self.source(id, from: request.from)
        if takesOver, history.record.open?.claim != nil { return nil }
        let funding = Funding(retrying: history.record, as: self.caller)
        try await self.service.budgets.check(funding)
        let request = try await self.binding(self.notingUndo(of: history, in: request), to: history)
        let copy = Copy(
            id: self.id(ofRetryOf: history.id),
            parent: takesOver && history.record.open != nil ? history.record.parent : nil,
            origin: takesOver ? history.record.lineage?.origin ?? history.id : nil, takesOver: takesOver,
            funding: funding)
        var preview = RetryPreview()
        try await preview.add(history, request, below: "", in: self.service)
        do {
            try await self.start(copy, of: history, request)
            if let keys = preview.stayingWrites { try await self.warn(copy.id, ofWritesAt: keys, in: history) }
        } catch {
            _ = try? await self.actors.call(SystemPath.run(copy.id), RunActor.Command.discard, as: Ignored.self)
            throw error
        }
        let handOver = RunActor.Command.handOver(to: copy.id, progress: history.record.progress)
        let (run, command) = takesOver ? (history.id, handOver) : (copy.id, .takeOver)
        let hasBegun = try await self.auditing(request, of: history, as: copy.id) {
            try await self.actors.call(SystemPath.run(run), command, as: Bool.self).answer
        }
        guard hasBegun else { return nil }
        // The retry enters by itself too, so it goes on if this fails.
        if history.record.session != nil { try? await self.service.sessionQueue.enter(retry: copy.id) }
        return Retry(id: copy.id, discards: preview.discards)
    }

    /// Every reader of a run sees its warnings, so this one names steps and no URL.
    private func warn(_ retry: String, ofWritesAt keys: [String], in history: RunHistory) async throws {
        let warning = RunWarning(
            at: keys.first,
            "\(Self.writesWarning); 'meshnode runs show \(history.id)' lists them "
                + "at \(StepKey.list(keys))")
        _ = try await self.actors.call(SystemPath.run(retry), RunActor.Command.warn(warning), as: Ignored.self)
    }

    /// The new run.
    struct Copy {
        var id: String
        var parent: RunParent?
        var origin: String?
        var takesOver: Bool
        var funding: Funding
        /// The further try of a call. It gets the version and the limits that the call would give a new child.
        var call: RunRequest?
    }

    /// Nil if it has expired.
    func endedChild(_ id: String?, of parent: String) async throws -> RunHistory? {
        guard let id, let child = try await self.actors.history(ofStopping: self.service.latest(of: id)) else {
            return nil
        }
        guard child.end != nil else {
            throw MeshError(
                .conflict, "run \(child.id), a child of \(parent), has not ended", hint: "retry when it has")
        }
        return child
    }

    func id(ofRetryOf run: String, below parent: RunParent? = nil) -> String {
        self.engine.mesh.placement.id(
            like: parent.map { digest($0.run, run) } ?? randomID(), beside: SystemPath.run(run))
    }

    private func checkIsNotRewound(_ run: RunHistory) async throws {
        let record = run.record
        guard let session = record.session, let history = record.history, record.open == nil else { return }
        let path = try SessionPath.path(ofSession: session, agent: record.agent, owner: record.owner)
        let gate = try await self.service.sessionQueue.gate(at: path)
        let positions = [history, record.lineage?.position ?? history]
        guard positions.contains(where: { gate.hasRewound(runCreated: record.created, history: $0) }) else { return }
        throw MeshError(
            .conflict, "the session of run \(run.id) was rewound to before it", hint: "send its message as a new run")
    }

    private func checkCanHandOver(_ run: RunHistory) throws(MeshError) {
        let fork =
            "to fork it, name a step: 'meshnode runs retry \(run.id) --from STEP'. That repeats the step and all later "
            + "ones, with their children and their steps marked 'once'; --dry-run lists them first"
        let mayFork = run.record.rows == nil
        if let next = run.record.lineage?.next {
            throw MeshError(
                .conflict, "run \(run.id) was already retried as \(next)",
                hint: "retry that run, unless it has completed" + (mayFork ? "; \(fork)" : ""))
        }
        guard run.status != .completed else { throw MeshError(.conflict, "run \(run.id) has completed", hint: fork) }
        guard let open = run.record.open else { return }
        let route = self.engine.route(of: run.agent, run.record.work?.need)
        let lacksVersion =
            open.claim == nil && !route.isShared && route.version != nil
            && self.engine.workers?.nodes(serving: route).isEmpty == true
        guard open.stall != nil || lacksVersion, open.ending == nil else {
            throw MeshError(
                .conflict,
                "run \(run.id) " + (open.undoing == nil ? "has neither failed nor stalled" : "is undoing its steps"),
                hint: open.undoing == nil && mayFork ? fork : "retry it when it has ended")
        }
        if let child = open.waits.byKey.values.compactMap(\.child).first {
            throw MeshError(
                .conflict, "run \(run.id) still waits for its child \(child)",
                hint: "retry it when the child has ended, or cancel the child")
        }
    }

    /// Leaves the new run on hold.
    func start(_ copy: Copy, of history: RunHistory, _ request: RetryRequest) async throws {
        try history.checkHasKeptEarlierRuns()
        let plan = try RetryPlan(history, request)
        if let row = plan.table.first(where: \.needsCurrentFormats) {
            let reason = row.outcome == .unknown ? "may have been undone" : "has sent requests"
            try self.engine.mesh.require(
                .currentFormats, for: "step \(row.start.key) of run \(history.id) \(reason), and retries of such steps")
        }
        if request.from != nil { try await self.checkAnswers(plan.kept, history, .fork) }
        let run = try await self.request(for: copy, of: history, lineage: plan.lineage(of: copy.id))
        try await self.hold(run, as: copy.id, of: history, signals: plan.signals)
        try await JournalCopy(of: history, to: copy.id, takesOver: copy.takesOver, through: self.actors)
            .write(plan.kept, notes: plan.notes, table: plan.table)
    }

    func request(for copy: Copy, of history: RunHistory, lineage: Lineage) async throws -> RunRequest {
        let record = history.record
        var request = if let call = copy.call { call } else { try await self.request(toRetry: history) }
        copy.funding.apply(to: &request)
        var lineage = lineage
        lineage.origin = copy.origin
        lineage.forkedFrom = history.id
        if copy.takesOver, let earlier = record.lineage?.undoable {
            (lineage.undoable, lineage.wasContinued) = (earlier, true)
        }
        // The steps in the journal of an undo have the id of the run that it undoes.
        let latest = record.undoneRun ?? history.id
        lineage.earlier = (record.lineage?.earlier ?? []).prefix(Lineage.earlierMax - 1) + [latest]
        if record.hasLentWorkspace { lineage.hasLentWorkspace = true }
        request.parent = copy.parent
        request.actor = record.actor
        request.lineage = lineage
        request.attachments = try await JournalCopy(of: history, to: copy.id, takesOver: false, through: self.actors)
            .files(record.attachments)
        request.workspace = record.workspace
        request.keepBase(of: record)
        request.keepOrder(of: record)
        if copy.parent == nil {
            request.tags?.failsFast = nil
        } else if copy.call == nil {
            request.parent?.sharesWorkspace = record.parent?.sharesWorkspace
            request.timeout = record.timeout ?? record.open?.timeout?.limit ?? request.timeout
            request.parent?.hasDefaultTimeout = record.parent?.hasDefaultTimeout
            request.parent?.isTimed = record.parent?.isTimed
        }
        request.suspectRequests(of: history)
        var fork = RunFork(code: record.writer)
        let isAnswered = record.open != nil || record.status == .completed || record.lineage?.next != nil
        fork.history = record.open.flatMap { $0.gates.admitted > 0 ? $0.gates.history : nil } ?? record.history
        fork.isAside = record.isAside ?? (isAnswered && !copy.takesOver ? true : nil)
        // A child that starts from its beginning has a turn of its own in its session.
        if record.undoneRun != nil { (fork.history, fork.isAside) = (nil, nil) }
        if let files = request.workspace {
            fork.packs = try await self.actors.manifest(ifStored: files)?.packs.sorted()
        }
        request.fork = fork
        return request
    }

    func hold(_ request: RunRequest, as id: String, of history: RunHistory, signals: [RunSignal]) async throws {
        let entries = signals.isEmpty ? [] : [JSON.encode(SignalQueue(waiting: signals))]
        guard entries.first?.count ?? 0 <= JournalCopy.batchMax.bytes else {
            throw MeshError(
                .tooLarge,
                "a retry of \(history.id) would repeat more than \(JournalCopy.batchMax.bytes >> 10) KiB of signals",
                hint: "name a step to retry from, or start a new run")
        }
        let (admission, _): (RunActor.Admission, _) = try await self.actors.call(
            run: id, .start(request), entries: entries)
        guard admission != .backlogIsFull else { throw MeshError.backlogIsFull(history.agent, self.service.settings) }
    }

    /// With the agent's current definition, which may have the fix.
    private func request(toRetry history: RunHistory) async throws -> RunRequest {
        let record = history.record
        guard !record.isDraft else {
            throw MeshError(
                .conflict, "run \(history.id) is of a draft, and a retry would use the applied definition",
                hint: "run the draft again")
        }
        guard record.isDetached != true, record.keyMarker == nil else {
            throw MeshError(
                .conflict,
                record.keyMarker == nil
                    ? "run \(history.id) is a side branch of a flow, which keeps no definition to retry"
                    : "run \(history.id) used its caller's provider key, which is not stored", hint: "start a new run")
        }
        // The agent may no longer be shared.
        if self.caller.namespace != nil { try self.service.permissions.checkMayUse(record.agent) }
        let start = RunStart(
            agent: record.agent, input: history.input, variables: history.variables, session: record.session)
        let owner = self.engine.service(forOwnerOf: record)
        var request =
            try record.rows.map { try BatchRun.request(for: start, rows: $0, in: owner) } ?? owner.request(for: start)
        request.inherit(record.tags)
        request.tags?.acceptsPartial = record.tags?.acceptsPartial
        request.limitRetentionIfUnstored()
        if record.tags?.isGuarded == true {
            // The agent may have lost its guardrails, but they have covered the copied steps.
            request.tags = request.tags ?? record.tags
            request.tags?.isGuarded = true
        }
        request.budget = record.budget ?? record.open?.costs.budget
        request.spent = record.open?.costs.spent
        request.watchers = record.open?.watchers ?? []
        if record.parent != nil { request.undo = request.undo ?? record.undo.map { _ in .onFailure } }
        return request
    }

    /// The end of its parent's step. Nil unless the run has completed.
    func result(of run: RunHistory, as key: String, isUndoable: Bool) async throws -> StepEnd? {
        guard run.status == .completed else { return nil }
        var end = StepEnd(key: key, result: RawJSON(run.output ?? .null), at: run.end?.at ?? 0)
        end.exact = run.end?.exact
        if isUndoable, !run.undoable.isEmpty || run.record.lineage?.undoable != nil {
            end.effects = .undoable(run: run.id)
        }
        var findings = try await RecordedFiles(of: run).forParent(in: self.engine)
        findings.account = EffectAccount(of: run, hasCompleted: true)
        if run.hasEffect || !run.hasFacts { findings.hasEffect = true }
        return end.inheriting(findings)
    }
}

extension ActorClient {
    /// Gives the run a moment to end. A parent may fail while a child that it has canceled is still stopping.
    func history(ofStopping id: String, detail: JournalDetail = .all) async throws -> RunHistory? {
        var backoff = PollBackoff(for: .seconds(4))
        while true {
            let run = try await self.history(of: id, detail: detail)
            guard let run, run.end == nil, try await backoff.wait() else { return run }
        }
    }
}
