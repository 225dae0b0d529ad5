internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces
internal import Synchronization

/// The `/state` of a worker's function that was called with `workspace: true`: its parent's files, and not its agent's.
struct LentWorkspace {
    /// A worker with this feature in its `hello` follows `workspace` in the `run` frame, and learns which of its writes were applied.
    static let workerFeature = "workspace"

    private let attempt: Attempt

    /// Nil unless the run shares its parent's workspace.
    init?(of attempt: Attempt) {
        guard attempt.record.hasLentWorkspace else { return nil }
        self.attempt = attempt
    }

    /// Throws if the function's end would lose files, or mix them with those of other sessions.
    func check(_ finish: WorkerFrame.Outcome, ofWorkerWith features: [String]) async throws {
        if finish.next != nil { try await self.checkMayContinue(after: finish) }
        guard !features.contains(Self.workerFeature) else { return }
        let problem = "the SDK of \(self.attempt.agent) does not show its parent's workspace as /state"
        guard finish.files?.isEmpty != false else {
            throw AgentError(
                .unsupported, problem, hint: "upgrade the worker's SDK, or remove 'workspace: true' from the tool")
        }
        guard self.attempt.calls.withLock({ $0.lentKeys.isEmpty }) else { return }
        await self.attempt.warn(problem + ", and no chat has used it through an agent's tools")
    }

    /// The new run begins with the files that this one began with, and only the last run's changes reach the parent.
    private func checkMayContinue(after finish: WorkerFrame.Outcome) async throws {
        try await self.attempt.refreshOrAbandon()
        let record = self.attempt.record
        let hasChanges =
            finish.files?.isEmpty == false || RecordedFiles(of: self.attempt.history).snapshot() != record.workspace
        guard hasChanges || record.parent?.sharesWorkspace != true else { return }
        let cause = hasChanges ? "has changed its parent's workspace" : "has the workspace of an earlier parent"
        throw AgentError(
            .unsupported, "\(self.attempt.agent) \(cause), so it cannot continue as a new run",
            hint: "loop within the run, or remove 'workspace: true' from the tool")
    }

    /// Stores the function's last writes. The run's end records them, and passes them to the parent.
    func keep(_ writes: [String: FileWrite]) async throws {
        try WorkPath.check(tablePaths: writes.keys)
        try await self.attempt.refreshOrAbandon()
        let inputs = self.attempt.workspace?.inputs ?? []
        let state = try await Workspace.State(of: self.attempt, inputs: inputs)
        let (draft, start) = try await state.draft(using: self.attempt.actors)
        let before = draft.base
        try await draft.apply(writes)
        let after = try await draft.save()
        let packs = after.packs.union(start.map { $0.packs.union(before.packs) } ?? []).subtracting(state.held)
        let change = WorkspaceChange(
            start: start?.snapshot, before: before.snapshot, after: after.snapshot, packs: packs.sorted())
        self.attempt.ownFiles.withLock { $0.keep(forParent: change) }
    }
}

extension RunRecord {
    /// Its files began as those of its parent, which gets its changes.
    package var hasLentWorkspace: Bool {
        self.parent?.sharesWorkspace == true || self.lineage?.hasLentWorkspace == true
    }
}
