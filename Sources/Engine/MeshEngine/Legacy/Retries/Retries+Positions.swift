internal import MeshAPI
internal import MeshCore
internal import MeshRuns
internal import MeshStore

extension AgentService {
    /// False for a run whose journal or lineage is from before protocol 12, or whose SDK has reported no facts.
    func usesTable(toRetry run: RunHistory) -> Bool {
        self.engine.mesh.supports(.stepTables) && (run.record.rows != nil || run.hasFacts)
    }
}

extension RunHistory {
    var hasFacts: Bool {
        guard let lineage = self.record.lineage, lineage.hasTable != true else { return self.record.lineage != nil }
        let isFirst = lineage.forkedFrom == nil || self.record.undoneRun != nil && lineage.earlier == nil
        return isFirst && lineage.steps == nil && lineage.moved == nil && lineage.children == nil
            && lineage.undone == nil && lineage.begun ?? [Lineage.everyStep] == [Lineage.everyStep]
            && self.steps.values.allSatisfy {
                $0.start.facts != nil || !$0.start.mayTakeEffect && $0.start.kind != .model
            }
    }
}

extension Retries {
    /// Leaves the new run, and the retries of its children, on hold.
    func startByPosition(_ copy: Copy, of history: RunHistory, _ asked: RetryRequest) async throws {
        let plan =
            try asked.restarts
            ? PositionalPlan(restarting: history)
            : self.service.positionalPlan(history, from: asked.from, acceptsChanges: asked.acceptsChanges)
        if asked.from != nil { try await self.checkAnswers(plan.kept, history, .fork) }
        if plan.defersChildren { try self.engine.mesh.require(.batches) }
        let table = try plan.settlements(asked.settled, in: history)
        var lineage = try await PositionalLineage(of: history, plan, as: copy.id, through: self.actors).lineage
        if plan.defersChildren || lineage.failedChildren != nil, asked.acceptsChanges { lineage.acceptsChanges = true }
        var request = try await self.request(for: copy, of: history, lineage: lineage)
        let budgets = (copy.parent?.budgets ?? []) + (request.budget == nil ? [] : [copy.id])
        var steps = plan.kept.filter { !asked.settled.concern($0.start) || $0.start.childCall != nil }
        var children = [(Copy, RunHistory, RetryRequest)]()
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
                let retry = Copy(
                    id: self.id(ofRetryOf: child.id, below: parent), parent: parent, takesOver: true,
                    funding: copy.funding)
                request.fork?.children.append(
                    RunFork.Child(step: step.start.key, old: child.id, new: retry.id, progress: child.record.progress))
                children.append((retry, child, asked.forChild(in: step.start.effect)))
                step.start.childCall?.run = retry.id
            }
            steps.append(step)
        }
        try await self.hold(request, as: copy.id, of: history, signals: plan.signals)
        try await JournalCopy(of: history, to: copy.id, takesOver: copy.takesOver, through: self.actors).write(
            steps, notes: ReplayNote.kept(of: history, with: plan.kept.filter { $0.end != nil }), table: table)
        if let name = plan.sharedName, self.engine.mesh.supports(.runWarnings) {
            let warning = RunWarning(
                at: nil,
                "an older node or SDK began the run, so its steps '\(name)' are matched by position; if the retry "
                    + "takes another path, check their effects")
            _ = try await self.actors.call(SystemPath.run(copy.id), RunActor.Command.warn(warning), as: Ignored.self)
        }
        for (retry, child, request) in children { try await self.start(retry, of: child, request) }
    }
}

extension PositionalPlan {
    /// The name of several steps, one of which has completed and may move to another key.
    fileprivate var sharedName: String? {
        let counts = Dictionary(grouping: (self.kept + self.unkept).filter { $0.start.of == nil }, by: \.start.name)
        let movable = self.isFork ? [] : self.unkept + self.kept.filter { $0.start.copy == .optional }
        return movable.first { step in
            step.hasEffect && step.start.call == nil && !self.isUndone(step) && counts[step.start.name]?.count ?? 0 > 1
        }.map { $0.start.name ?? $0.start.kind.rawValue }
    }

    /// The new settlements, and the earlier ones that no step has claimed.
    fileprivate func settlements(_ settled: SettledSteps, in run: RunHistory) throws(MeshError) -> [EarlierStep] {
        let isReplayed = { (step: RunHistory.Step) in step.start.copy != .optional && step.end != nil }
        let isWholeChild = { (step: RunHistory.Step) in
            settled.rows.contains { $0.path == nil && $0.slot == step.start.effect }
        }
        if let step = self.kept.first(where: { settled.concern($0.start) && isReplayed($0) })
            ?? self.children.first(where: isWholeChild)
        {
            throw MeshError(
                .conflict, "step \(step.start.key) cannot be settled, since an older node or SDK began run \(run.id)",
                hint: "'meshnode runs retry \(run.id) --from \(step.start.key)' executes it again, with all later steps"
            )
        }
        return settled.rows + (self.isFork ? [] : RetryPlan.rows(leftBy: run).filter { $0.outcome != .retired })
    }
}

extension RetryPreview {
    /// Adds what a retry without a table would repeat.
    mutating func addByPosition(
        _ run: RunHistory, _ request: RetryRequest, below prefix: String, in service: AgentService
    )
        async throws
    {
        let plan = try service.positionalPlan(run, from: request.from, acceptsChanges: request.acceptsChanges)
        var resumed = plan.children + plan.kept.filter { $0.start.copy == .resumed && $0.end == nil }
        resumed += plan.unkept.filter { plan.conditionalChildren.contains($0.start.key) }
        let resumedKeys = Set(resumed.map(\.start.key))
        self.discard(run.displaced, below: prefix)
        for step in plan.unkept + [plan.repeatedRow].compactMap(\.self) where !resumedKeys.contains(step.start.key) {
            let isAnew = plan.isFork || plan.isUndone(step) || step.index == plan.repeatedRow?.index
            try await self.add(step, isAnew ? .all : .exceptOnce, below: prefix, in: service)
            if !isAnew { self.noteIfUnknown(step, of: run, below: prefix, in: service) }
        }
        for step in plan.writes.forgotten { self.noteWrites(at: prefix + step.start.key) }
        try await self.add(copies: plan.kept, of: run, below: prefix, in: service)
        for step in resumed { try await self.add(resuming: step, request, below: prefix, in: service) }
    }
}
