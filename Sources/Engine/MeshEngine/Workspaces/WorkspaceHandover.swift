internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces
internal import Synchronization

/// Gives the session the files of a run that ends. Like the exchange, they come from the journal, so both agree.
struct WorkspaceHandover {
    /// The session cannot take the files of a function that has returned, so the run must fail.
    struct Refusal: Error {
        let error: AgentError
    }

    private let attempt: Attempt
    private let gate: ActorPath
    /// What the run that this one retries has given to the session.
    private let retried: Exchange.Files?

    init(of attempt: Attempt, to gate: ActorPath, after retried: Exchange.Files? = nil) {
        self.attempt = attempt
        self.gate = gate
        self.retried = retried
    }

    /// Nil if the session keeps its files. The attempt must have read its whole journal.
    func add(to end: inout RunEnd) async throws -> Exchange.Files? {
        let (history, shared, notes) = (self.attempt.history, self.attempt.workspace, SessionRun(self.attempt).notes)
        // A function that has returned leaves its answer in the session, even if the run was stopped meanwhile.
        var writes = self.attempt.ownFiles.withLock { $0.lastWrites }
        if end.status != .completed { writes = try await ToolWrites(of: self.attempt).unapplied() }
        var inputs = shared?.inputs ?? []
        // The run was stopped before its function had the files, which its message still names.
        if shared == nil, notes.hasWorkspace, !notes.checksInput {
            var taken = self.attempt.inputFiles.isEmpty ? [] : try await Workspace.directories(of: self.attempt)
            inputs = self.attempt.inputFiles.filter { $0.blob != nil }
            for index in inputs.indices { inputs[index].name = Workspace.name(of: inputs[index], avoiding: &taken) }
        }
        if planted(.canceledFiles), end.status != .completed { return nil }
        guard self.attempt.interceptor == nil,
            history.record.workspace != nil || shared != nil || notes.hasWorkspace || !writes.isEmpty
        else { return nil }
        let state = try await Workspace.State(of: self.attempt, inputs: inputs)
        guard history.record.workspace != nil || state.loose.isChanged || !writes.isEmpty else { return nil }
        do { return try await self.add(state, history, writes: writes, to: &end) } catch let error as MeshError
            where [.tooLarge, .notFound].contains(error.code)
        {
            try await self.report(AgentError(wrapping: error), at: end)
        } catch  where error is AgentError || error is DamagedSnapshot {
            try await self.report(AgentError(wrapping: error), at: end)
        }
        return nil
    }

    /// A run that fails or is stopped keeps its own error.
    private func report(_ cause: AgentError, at end: RunEnd) async throws {
        var error = cause
        error.message = "the session has not got this run's files: \(cause.message)"
        if end.status == .completed, self.attempt.record.open?.stop == nil { throw Refusal(error: error) }
        await self.attempt.warn(error.message)
    }

    private func add(_ state: Workspace.State, _ history: RunHistory, writes: [String: FileWrite], to end: inout RunEnd)
        async throws -> Exchange.Files?
    {
        let actors = self.attempt.actors
        let (draft, first) = try await state.draft(using: actors)
        let before = draft.base
        let start = first?.snapshot ?? state.start
        // The conversation has the result of a child that completed just before the run was stopped.
        for step in history.orderedSteps where step.start.kind == .agent {
            let merge = history.steps[step.start.key + StepKey.mergeSuffix]?.end
            guard let change = step.end?.findings?.workspace, merge == nil || merge?.error == .canceled else {
                continue
            }
            for note in try await draft.merge(change, of: step.start.name ?? "child", using: actors) {
                await self.attempt.warn(note, at: step.start.key)
            }
            try await draft.save()
        }
        let refused = try await SecretLosses(by: writes, in: self.attempt).paths
        for path in refused.sorted() { await self.attempt.warn(SecretLosses.message(for: path)) }
        try await draft.apply(writes.filter { !refused.contains($0.key) })
        let own = try await draft.save()
        var files = Exchange.Files(before: start, after: own.snapshot)
        var head = own
        var packs = own.packs.union(first.map { $0.packs.union(before.packs) } ?? [])
        // A retry has the files of its time, and the session may have gone on since.
        if history.record.lineage?.forkedFrom != nil {
            let session = try await SnapshotDraft.ofSession(at: self.gate, using: actors).draft
            files.before = session.base.snapshot
            packs = packs.union(session.base.packs)
            var ancestor = try await Manifest(loading: start, using: actors)
            if let given = self.retried?.after { ancestor = try await actors.manifest(ifKept: given) ?? ancestor }
            for conflict in session.merge(own, since: ancestor, label: "retry") {
                let theirs = conflict.beside.map { "this run's version is in \($0)" } ?? "this run's change is left out"
                await self.attempt.warn("\(conflict.path) has changed in the session meanwhile, so \(theirs)")
            }
            head = try await session.save()
            packs = packs.union(head.packs)
            files.merged = head.snapshot
        }
        end.workspace = WorkspaceChange(
            start: first?.snapshot, before: before.snapshot, after: own.snapshot,
            packs: packs.subtracting(state.held).sorted())
        end.sessionFiles = SnapshotHold(head)
        return head.snapshot == files.before ? nil : files
    }
}
