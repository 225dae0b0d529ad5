internal import MeshAPI
internal import MeshCore
package import MeshEngine
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers

/// Retries and forks runs.
package struct Retries: CallerService {
    package let service: AgentService

    /// Of the entries in one command.
    private static let copyMax = (count: 100, bytes: 400 << 10)
    private static let trialWait = Duration.seconds(20)

    /// Starts a run that has the journal of this one up to a step, and returns its id.
    ///
    /// Without `step`, or for a stalled run, the new run takes over from this one, which is possible once. Otherwise it is a
    /// fork, and this run stays as it is.
    package func retry(_ id: String, from step: String? = nil, acceptsChanges: Bool = false) async throws -> String {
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

    /// Nil if the run could not hand over. A stalled run tries each worker's code, and such an attempt may execute a step.
    private func tryRetry(_ id: String, from step: String?, acceptsChanges: Bool) async throws -> String? {
        guard var history = try await self.service.find(id, detail: .all) else { throw MeshError.noRun(id) }
        try self.service.permissions.checkMayUse(history.agent)
        if step == nil, history.status == .completed, history.record.lineage?.next != nil {
            history = try await self.actors.history(of: try await self.service.latest(of: id)) ?? history
        }
        let takesOver = step == nil || history.record.open?.stall != nil
        if takesOver { try self.checkCanHandOver(history) }
        if takesOver, history.record.open?.claim != nil { return nil }
        try await self.engine.service(forOwnerOf: history.record).budgets.checkBudget(of: history.record.tags?.user)
        let retry = self.id(ofRetryOf: history.id)
        let parent = takesOver && history.record.open != nil ? history.record.parent : nil
        var lineage = Lineage(forkedFrom: history.id)
        if takesOver { lineage.origin = history.record.lineage?.origin ?? history.id }
        let plan = try RetryPlan(history, from: step, acceptsChanges: acceptsChanges)
        if step != nil { try self.service.questions.checkMayReuseAnswers(of: plan.kept, in: history) }
        if step == nil { lineage.keepKeys(of: history, plan) }
        let copy = Copy(
            id: retry, parent: parent, lineage: lineage, takesOver: takesOver, acceptsChanges: acceptsChanges)
        do { try await self.start(copy, of: history, plan) } catch {
            _ = try? await self.actors.call(SystemPath.run(retry), RunActor.Command.discard, as: Ignored.self)
            throw error
        }
        let handOver = RunActor.Command.handOver(to: retry, progress: history.record.progress)
        let (run, command) = takesOver ? (history.id, handOver) : (retry, .takeOver)
        return try await self.actors.call(SystemPath.run(run), command, as: Bool.self).answer ? retry : nil
    }

    private struct Copy {
        var id: String
        var parent: RunParent?
        var lineage: Lineage
        var takesOver: Bool
        var acceptsChanges: Bool
    }

    private func id(ofRetryOf run: String) -> String {
        self.engine.mesh.placement.id(like: randomID(), beside: SystemPath.run(run))
    }

    private func checkCanHandOver(_ run: RunHistory) throws(MeshError) {
        let fork = "to fork it, name a step: 'meshnode runs retry \(run.id) --from STEP'"
        if let next = run.record.lineage?.next {
            throw MeshError(.conflict, "run \(run.id) was already retried as \(next)", hint: "retry that run; \(fork)")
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
                hint: open.undoing == nil ? fork : "retry it when it has ended")
        }
        if let child = open.waits.byKey.values.compactMap(\.child).first {
            throw MeshError(
                .conflict, "run \(run.id) still waits for its child \(child)",
                hint: "retry it when the child has ended, or cancel the child")
        }
    }

    /// Leaves the new run, and the retries of its children, on hold.
    private func start(_ copy: Copy, of history: RunHistory, _ plan: RetryPlan) async throws {
        let signals = plan.signals.isEmpty ? [] : [JSON.encode(SignalQueue(waiting: plan.signals))]
        guard plan.children.count <= AgentLimits.openStepsMax, signals.first?.count ?? 0 <= Self.copyMax.bytes else {
            throw MeshError(
                .tooLarge,
                "a retry of \(history.id) would repeat more than \(AgentLimits.openStepsMax) children, or more than \(Self.copyMax.bytes >> 10) KiB of signals",
                hint: "name a step to retry from, or start a new run")
        }
        var request = try await self.request(toRetry: history)
        (request.parent, request.lineage) = (copy.parent, copy.lineage)
        if copy.parent != nil {
            request.timeout = history.record.timeout ?? history.record.open?.timeout?.limit ?? request.timeout
        }
        let budgets = (copy.parent?.budgets ?? []) + (request.budget == nil ? [] : [copy.id])
        var (fork, steps, children) = (
            RunFork(code: history.record.writer), plan.kept, [(Copy, RunHistory, RetryPlan)]()
        )
        for var step in plan.children {
            guard let id = step.start.child,
                let child = try await self.actors.history(of: try await self.service.latest(of: id))
            else { continue }
            (step.start.copy, step.end) = (.resumed, nil)
            if child.status == .completed {
                step.end = StepEnd(key: step.start.key, result: RawJSON(child.output ?? .null), at: child.end?.at ?? 0)
            } else {
                guard child.end != nil else {
                    throw MeshError(
                        .conflict, "run \(child.id), a child of \(history.id), has not ended", hint: "retry when it has"
                    )
                }
                let parent = RunParent(
                    run: copy.id, agent: history.agent, step: step.start.key, depth: (copy.parent?.depth ?? 0) + 1,
                    gates: (copy.parent?.gates ?? []) + request.gates.map(\.path),
                    budgets: budgets.isEmpty ? nil : budgets)
                let plan = try RetryPlan(child, from: nil, acceptsChanges: copy.acceptsChanges)
                var lineage = Lineage(forkedFrom: child.id)
                lineage.keepKeys(of: child, plan)
                let retry = Copy(
                    id: self.id(ofRetryOf: child.id), parent: parent,
                    lineage: lineage, takesOver: true,
                    acceptsChanges: copy.acceptsChanges)
                fork.children.append(
                    RunFork.Child(step: step.start.key, old: child.id, new: retry.id, progress: child.record.progress))
                children.append((retry, child, plan))
                step.start.child = retry.id
            }
            steps.append(step)
        }
        let record = history.record
        let isAnswered = record.open != nil || record.status == .completed || record.lineage?.next != nil
        fork.history = record.open.flatMap { $0.gates.admitted > 0 ? $0.gates.history : nil } ?? record.history
        fork.isAside = record.isAside ?? (isAnswered && !copy.takesOver ? true : nil)
        request.fork = fork
        let (admission, _): (RunActor.Admission, _) = try await self.actors.call(
            run: copy.id, .start(request), entries: signals)
        guard admission != .backlogIsFull else { throw MeshError.backlogIsFull(history.agent, self.service.settings) }
        steps = try await self.actors.completingRecords(of: steps.sorted { $0.index < $1.index }, in: history)
        try await self.write(steps, of: history, to: copy)
        for (retry, child, plan) in children { try await self.start(retry, of: child, plan) }
    }

    /// With the agent's current definition, which may have the fix.
    private func request(toRetry history: RunHistory) async throws -> RunRequest {
        let record = history.record
        guard !history.isEvaluation else {
            throw MeshError(.conflict, "run \(history.id) belongs to an evaluation", hint: "evaluate its case again")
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
        var request = try self.engine.service(forOwnerOf: record).request(for: start)
        request.inherit(record.tags)
        request.budget = record.budget ?? record.open?.costs.budget
        (request.spent, request.watchers) = (record.open?.costs.spent, record.open?.watchers ?? [])
        request.attachments = try await self.copy(record.attachments)
        return request
    }

    /// The new run may outlive this one, so it gets its own files.
    private func copy(_ attachments: Attachments?) async throws -> Attachments? {
        guard var files = attachments?.files else { return nil }
        for index in files.indices { files[index].bytes = try await self.actors.bytes(of: files[index]) }
        var copy = try await self.actors.store(files)
        copy.earlier = attachments?.earlier
        return copy
    }

    private func write(_ steps: [RunHistory.Step], of history: RunHistory, to copy: Copy) async throws {
        var (lines, bytes, length) = ([[UInt8]](), 0, 1)
        func flush() async throws {
            _ = try await self.actors.call(
                SystemPath.run(copy.id), RunActor.Command.copy(from: length), entries: lines, as: Ignored.self)
            (lines, bytes, length) = ([], 0, length + lines.count)
        }
        for step in steps {
            for line in try await self.entries(for: step, of: history, in: copy).map({ JSON.encode($0) }) {
                if lines.count == Self.copyMax.count || bytes + line.count > Self.copyMax.bytes { try await flush() }
                lines.append(line)
                bytes += line.count
            }
        }
        if !lines.isEmpty { try await flush() }
    }

    private func entries(for step: RunHistory.Step, of history: RunHistory, in copy: Copy) async throws
        -> [JournalEntry]
    {
        var start = step.start
        start.ranOn = step.node
        guard var end = step.end else { return [.began(start)] }
        // The child, the cost and, for a fork, the effect belong to the earlier run.
        (start.child, end.usage, end.model, end.firstItem) = (nil, nil, nil, nil)
        if !copy.takesOver { end.undo = nil }
        let attachments = try await self.copy(end.findings?.attachments)
        end.findings?.attachments = attachments
        let ended = JournalEntry.ended(try await self.actors.storing(end))
        guard var question = history.question(at: start.key) else { return [.began(start), ended] }
        (question.id, question.run) = (RunMachine.question(at: start.key, of: copy.id), copy.id)
        return [.began(start), .asked(question), ended, .settled(questions: [question.id])]
    }
}

extension Lineage {
    /// Beyond this, all steps get new idempotency keys.
    private static let undoneMax = 1_000

    /// A step that may have taken effect gets the same idempotency key again.
    fileprivate mutating func keepKeys(of run: RunHistory, _ plan: RetryPlan) {
        let undone = (run.record.lineage?.undone ?? []) + plan.undone.map(Self.mark)
        guard undone.count <= Self.undoneMax else { return }
        (self.identity, self.undone) = (run.record.identity(of: run.id), undone.isEmpty ? nil : undone)
    }
}
