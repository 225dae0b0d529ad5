internal import MeshAPI
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore

// The daily budgets of a run that has been accepted. They stop the run instead of failing a step, which it could catch.
extension Attempt {
    /// Other runs may have used the tokens while this one waited, and nothing has checked those of a child.
    func enforceBudgetsAtStart() async throws {
        // The worker of an ephemeral call may be executing already.
        guard self.history.steps.isEmpty, !self.service.settings.isEphemeral || self.record.parent != nil else {
            return
        }
        guard let error = await self.refusal(), await !self.servesUndo() else { return }
        try await self.halt(for: error)
    }

    func enforceBudgets(before step: StepStart) async throws {
        if step.kind == .model || step.kind == .memory && step.name == "search" { try await self.enforceBudgets() }
    }

    /// A parent that went on would lose each further child, and might complete without them. A batch sees to that itself.
    func enforceBudgets(afterChild end: StepEnd) async throws {
        if end.error?.has(.budgetExceeded) == true, self.record.rows == nil { try await self.enforceBudgets() }
    }

    /// Whether the budget of this run, or of one above it, limits the cost.
    func needsPrice() async throws -> Bool {
        let record = self.record
        var isLimited = record.open?.costs.budget?.cost != nil
        for run in record.parent?.budgets ?? [] where !isLimited && SystemPath.isSegment(run) {
            isLimited = try await self.actors.record(of: run)?.open?.costs.budget?.cost != nil
        }
        guard isLimited else { return false }
        // A stored run that has already used a model without a price goes on.
        return self.withHistory { history in
            !history.steps.values.contains {
                $0.start.kind == .model && $0.end?.isUnpriced == true && $0.end?.error?.has(.invalidArgument) != true
            }
        }
    }

    /// A worker has called a model whose price it does not know. Throws if a budget would miss that cost.
    func refuseUnpriced(model: String?) async throws {
        guard try await self.needsPrice() else { return }
        throw AgentError(
            .invalidArgument,
            "budget.cost cannot count the model '\((model ?? "unknown").prefix(128))', which has no price",
            hint: "give the worker the model's price, or limit the budget's tokens instead")
    }

    /// Counts the step that the command ends, and stops the run if it has exceeded a budget.
    ///
    /// The step is recorded before the stop, since a stopped run may end without its attempt.
    func charging(_ command: RunActor.Command, send: () async throws -> RunActor.Verdict) async throws
        -> RunActor.Verdict
    {
        let exceeded = await self.charge(command)
        let verdict = try await send()
        guard let exceeded, verdict != .stale, self.record.open?.undoing == nil else { return verdict }
        try await self.stop(for: exceeded)
        // As the run actor answers once the run is stopping.
        return if case .record = command { .declined } else { verdict }
    }

    private func charge(_ command: RunActor.Command) async -> AccessError? {
        let step: StepEnd
        switch command {
        case .end(_, let end), .record(_, _, _, let end, _): step = end
        default: return nil
        }
        // A model call that was canceled reports no usage.
        let estimate = step.error == .canceled ? (step.text?.utf8.count ?? 0) / AgentLimits.bytesPerToken : 0
        let tokens = max(estimate, step.usage.map { $0.tokensIn &+ $0.tokensOut } ?? 0)
        return tokens > 0 ? await self.service.engine.budgets.charge(tokens, to: Funding(self.record)) : nil
    }

    /// Does not return if a budget is used up.
    private func enforceBudgets() async throws {
        if let error = await self.refusal() { try await self.halt(for: error) }
    }

    /// Steps may always be undone, and a count that is out of reach stops nothing.
    private func refusal() async -> AccessError? {
        let record = self.record
        guard !self.isDryRun, record.open?.ending == nil, record.undo != .only else { return nil }
        return try? await self.service.engine.budgets.refusal(of: Funding(record))
    }

    /// Whether a run above this one is undoing its steps. What an undo calls may need no tokens, as a refund does.
    private func servesUndo() async -> Bool {
        var parent = self.record.parent
        while let id = parent?.run, let record = try? await self.actors.record(of: id) {
            if record.open?.undoing != nil { return true }
            parent = record.parent
        }
        return false
    }

    private func halt(for error: AccessError) async throws {
        do { try await self.stop(for: error) } catch {
            self.abandon(ifMeshFailed: error)
            throw error
        }
        // The supervisor cancels the function once it has read why.
        self.inbox.invalidate()
        try await self.suspend()
    }

    private func stop(for error: AccessError) async throws {
        await self.commits.flush()
        let stop = RunActor.Command.fail(AgentError(error.code.rawValue, error.message, hint: error.hint))
        _ = try await self.actors.call(SystemPath.run(self.id), stop, as: Ignored.self)
    }
}
