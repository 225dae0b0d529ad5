internal import MeshAPI
internal import MeshCore
package import MeshEngine
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import MeshWorkspaces

/// Retries and forks runs.
package struct Retries: CallerService {
    package let service: AgentService

    package struct Retry: Sendable {
        package var id: String
        /// The keys of the completed steps that it does not keep.
        package var discards: [String]
    }

    package static let writesWarning = "the earlier run has sent network writes that stay in effect"
    private static let trialWait = Duration.seconds(20)

    /// Starts a run that has the journal of this one up to a step.
    ///
    /// Without `step`, or for a stalled run or a batch that has not completed, the new run takes over from this one, which is
    /// possible once. Otherwise it is a fork, and this run stays as it is.
    package func retry(_ id: String, from step: String? = nil, acceptsChanges: Bool = false) async throws -> Retry {
        try self.caller.checkMayChange()
        try self.engine.mesh.require(.retries)
        var backoff = PollBackoff(for: Self.trialWait)
        repeat {
            if let retry = try await self.tryRetry(id, from: step, acceptsChanges: acceptsChanges) { return retry }
        } while try await backoff.wait()
        throw MeshError(
            .conflict, "run \(id) is being tried on a worker's code, and was not retried",
            hint: "try again; 'meshnode runs show \(id)' shows it")
    }

    /// What `retry` would execute again. It changes nothing.
    package func preview(_ id: String, from step: String?, acceptsChanges: Bool) async throws -> RetryPreview {
        let history = try await self.source(id, from: step).history
        let plan = try self.service.retryPlan(history, from: step, acceptsChanges: acceptsChanges)
        return try await RetryPreview(of: history, plan, in: self.service)
    }

    /// The run whose journal a retry copies.
    private func source(_ id: String, from step: String?) async throws -> (history: RunHistory, takesOver: Bool) {
        // The copy needs the values that the caller may not read. The new run conceals them too.
        guard try await self.service.record(of: id) != nil, var history = try await self.actors.history(of: id) else {
            throw MeshError.noRun(id)
        }
        try self.service.permissions.checkMayUse(history.agent)
        if let turn = history.record.joined {
            return try await self.source(turn, from: step)
        }
        try await self.checkIsNotRewound(history)
        let hasStep = step != nil && history.steps.values.contains { $0.start.key == step || $0.start.name == step }
        if !hasStep, history.record.continuation != nil {
            history = try await self.actors.history(of: try await self.service.latest(of: id)) ?? history
        }
        let isUnfinishedBatch = history.record.rows != nil && history.status != .completed
        let takesOver = step == nil || history.record.open?.stall != nil || isUnfinishedBatch
        if takesOver { try self.checkCanHandOver(history) }
        return (history, takesOver)
    }

    /// Nil if the run could not hand over. A stalled run tries each worker's code, and such an attempt may execute a step.
    private func tryRetry(_ id: String, from step: String?, acceptsChanges: Bool) async throws -> Retry? {
        let (history, takesOver) = try await self.source(id, from: step)
        if takesOver, history.record.open?.claim != nil { return nil }
        let funding = Funding(retrying: history.record, as: self.caller)
        try await self.service.budgets.check(funding)
        let retry = self.id(ofRetryOf: history.id)
        let parent = takesOver && history.record.open != nil ? history.record.parent : nil
        let plan = try self.service.retryPlan(history, from: step, acceptsChanges: acceptsChanges)
        if step != nil { try await self.service.questions.checkMayReuseAnswers(of: plan.kept, in: history) }
        let copy = Copy(
            id: retry, parent: parent, origin: takesOver ? history.record.lineage?.origin ?? history.id : nil,
            takesOver: takesOver, acceptsChanges: acceptsChanges, funding: funding)
        let discards: [String]
        do {
            discards = try await self.start(copy, of: history, plan)
            if plan.mayLeaveWrites { try await self.warn(retry, ofWritesIn: history, plan) }
        } catch {
            _ = try? await self.actors.call(SystemPath.run(retry), RunActor.Command.discard, as: Ignored.self)
            throw error
        }
        let handOver = RunActor.Command.handOver(to: retry, progress: history.record.progress)
        let (run, command) = takesOver ? (history.id, handOver) : (retry, .takeOver)
        let hasBegun = try await self.actors.call(SystemPath.run(run), command, as: Bool.self).answer
        return hasBegun ? Retry(id: retry, discards: discards) : nil
    }

    /// Every reader of a run sees its warnings, so this one names steps and no URL.
    private func warn(_ retry: String, ofWritesIn history: RunHistory, _ plan: RetryPlan) async throws {
        guard let keys = try await RetryPreview(of: history, plan, in: self.service).stayingWrites else { return }
        let warning = RunWarning(
            at: keys.first,
            "\(Self.writesWarning); 'meshnode runs show \(history.id)' lists them "
                + "at \(StepKey.list(keys))")
        _ = try await self.actors.call(SystemPath.run(retry), RunActor.Command.warn(warning), as: Ignored.self)
    }

    private struct Copy {
        var id: String
        var parent: RunParent?
        var origin: String?
        var takesOver: Bool
        var acceptsChanges: Bool
        var funding: Funding
    }

    /// Leaves the retry of a step's `earlierChild` on hold. A repeat after a crash finds the same retry.
    package func retry(childAt step: StepStart, _ call: RunRequest, of parent: RunRecord) async throws -> ChildRetry {
        guard let child = try await self.endedChild(step.earlierChild, of: call.parent?.run ?? "") else {
            return .expired
        }
        if let end = try await self.result(of: child, as: step.key, isUndoable: parent.undo != nil) {
            return .ended(end)
        }
        let copy = Copy(
            id: self.id(ofRetryOf: child.id, below: call.parent), parent: call.parent, takesOver: true,
            acceptsChanges: parent.lineage?.acceptsChanges == true, funding: Funding(call))
        _ = try await self.start(
            copy, of: child, self.service.retryPlan(child, from: nil, acceptsChanges: copy.acceptsChanges))
        return .held(RunFork.Child(step: step.key, old: child.id, new: copy.id, progress: child.record.progress))
    }

    /// Nil if it has expired.
    private func endedChild(_ id: String?, of parent: String) async throws -> RunHistory? {
        guard let id, let child = try await self.actors.history(ofStopping: self.service.latest(of: id)) else {
            return nil
        }
        guard child.end != nil else {
            throw MeshError(
                .conflict, "run \(child.id), a child of \(parent), has not ended", hint: "retry when it has")
        }
        return child
    }

    private func id(ofRetryOf run: String, below parent: RunParent? = nil) -> String {
        self.engine.mesh.placement.id(
            like: parent.map { digest($0.run, run) } ?? randomID(), beside: SystemPath.run(run))
    }

    private func checkIsNotRewound(_ run: RunHistory) async throws {
        let record = run.record
        guard let session = record.session, let history = record.history, record.open == nil else { return }
        let path = try AgentService.path(ofSession: session, agent: record.agent, owner: record.owner)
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
                hint: "retry that run" + (mayFork ? "; \(fork)" : ""))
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

    /// Leaves the new run, and the retries of its children, on hold. Returns what they discard.
    private func start(_ copy: Copy, of history: RunHistory, _ plan: RetryPlan) async throws -> [String] {
        let signals = plan.signals.isEmpty ? [] : [JSON.encode(SignalQueue(waiting: plan.signals))]
        if plan.defersChildren { try self.engine.mesh.require(.batches) }
        guard signals.first?.count ?? 0 <= JournalCopy.batchMax.bytes else {
            throw MeshError(
                .tooLarge,
                "a retry of \(history.id) would repeat more than \(JournalCopy.batchMax.bytes >> 10) KiB of signals",
                hint: "name a step to retry from, or start a new run")
        }
        var request = try await self.request(toRetry: history)
        copy.funding.apply(to: &request, in: self.engine)
        let journal = JournalCopy(of: history, to: copy.id, takesOver: copy.takesOver, through: self.actors)
        let inherited = try await RetryLineage(of: history, plan, as: copy.id, through: self.actors)
        var lineage = inherited.lineage
        var discards = inherited.discards
        lineage.origin = copy.origin
        lineage.forkedFrom = history.id
        if self.engine.mesh.supports(.undoOnFailure) {
            lineage.earlier = (history.record.lineage?.earlier ?? []).prefix(Lineage.earlierMax - 1) + [history.id]
        }
        if plan.defersChildren || lineage.failedChildren != nil, copy.acceptsChanges { lineage.acceptsChanges = true }
        if history.record.hasLentWorkspace, self.engine.mesh.supports(.lentWorkspaces) {
            lineage.hasLentWorkspace = true
        }
        request.parent = copy.parent
        request.lineage = lineage
        request.attachments = try await journal.files(history.record.attachments)
        request.workspace = history.record.workspace
        request.keepBase(of: history.record)
        if copy.parent != nil {
            request.parent?.sharesWorkspace = history.record.parent?.sharesWorkspace
            request.timeout = history.record.timeout ?? history.record.open?.timeout?.limit ?? request.timeout
            request.parent?.hasDefaultTimeout = history.record.parent?.hasDefaultTimeout
            request.parent?.isTimed = history.record.parent?.isTimed
        } else {
            request.tags?.failsFast = nil
        }
        request.suspectRequests(of: history)
        let budgets = (copy.parent?.budgets ?? []) + (request.budget == nil ? [] : [copy.id])
        var fork = RunFork(code: history.record.writer)
        var steps = plan.kept
        var children = [(String, Copy, RunHistory, RetryPlan)]()
        for var step in plan.children {
            guard let child = try await self.endedChild(step.start.child, of: history.id) else { continue }
            step.start.copy = .resumed
            step.position = nil
            step.end = try await self.result(of: child, as: step.start.key, isUndoable: request.undo != nil)
            if step.end == nil {
                var parent = RunParent(
                    run: copy.id, agent: history.agent, step: step.start.key, depth: (copy.parent?.depth ?? 0) + 1,
                    gates: (copy.parent?.gates ?? []) + request.gates.map(\.path),
                    budgets: budgets.isEmpty ? nil : budgets)
                parent.descend(from: copy.parent, budget: request.budget, in: self.engine.mesh)
                let plan = try self.service.retryPlan(child, from: nil, acceptsChanges: copy.acceptsChanges)
                let retry = Copy(
                    id: self.id(ofRetryOf: child.id, below: parent), parent: parent, takesOver: true,
                    acceptsChanges: copy.acceptsChanges, funding: copy.funding)
                fork.children.append(
                    RunFork.Child(step: step.start.key, old: child.id, new: retry.id, progress: child.record.progress))
                children.append((step.start.key, retry, child, plan))
                step.start.childCall?.run = retry.id
            }
            steps.append(step)
        }
        let record = history.record
        let isAnswered = record.open != nil || record.status == .completed || record.lineage?.next != nil
        fork.history = record.open.flatMap { $0.gates.admitted > 0 ? $0.gates.history : nil } ?? record.history
        fork.isAside = record.isAside ?? (isAnswered && !copy.takesOver ? true : nil)
        if let files = request.workspace, self.engine.mesh.supports(.bases) {
            fork.packs = try await self.actors.manifest(ifStored: files)?.packs.sorted()
        }
        request.fork = fork
        let (admission, _): (RunActor.Admission, _) = try await self.actors.call(
            run: copy.id, .start(request), entries: signals)
        guard admission != .backlogIsFull else { throw MeshError.backlogIsFull(history.agent, self.service.settings) }
        try await journal.write(steps, notes: ReplayNote.kept(of: history, with: plan.kept.filter { $0.end != nil }))
        for (key, retry, child, plan) in children {
            discards += try await self.start(retry, of: child, plan).map { "\(key)/\($0)" }
        }
        return discards
    }

    /// With the agent's current definition, which may have the fix.
    private func request(toRetry history: RunHistory) async throws -> RunRequest {
        let record = history.record
        guard !history.isEvaluation else {
            throw MeshError(.conflict, "run \(history.id) belongs to an evaluation", hint: "evaluate its case again")
        }
        if let undone = record.undoneRun {
            throw MeshError(.conflict, "run \(history.id) only undoes run \(undone)", hint: "retry its parent")
        }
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
        if record.tags?.isGuarded == true {
            // The agent may have lost its guardrails, but they have covered the copied steps.
            request.tags = request.tags ?? record.tags
            request.tags?.isGuarded = true
        }
        request.budget = record.budget ?? record.open?.costs.budget
        request.spent = record.open?.costs.spent
        request.watchers = record.open?.watchers ?? []
        if record.parent != nil { request.undo = request.undo ?? record.undo }
        return request
    }

    /// The end of its parent's step. Nil unless the run has completed.
    private func result(of run: RunHistory, as key: String, isUndoable: Bool) async throws -> StepEnd? {
        guard run.status == .completed else { return nil }
        var end = StepEnd(key: key, result: RawJSON(run.output ?? .null), at: run.end?.at ?? 0)
        if isUndoable, !run.undoable.isEmpty { end.effects = .undoable(run: run.id) }
        var findings = try await RecordedFiles(of: run).forParent(in: self.engine)
        if self.engine.mesh.supports(.callRecords) { findings.account = EffectAccount(of: run, hasCompleted: true) }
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
