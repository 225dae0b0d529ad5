internal import MeshJournal
package import MeshRuns
package import MeshWorkspaces
internal import Synchronization

extension Workspace {
    /// The files as the step with this key would find them now. It is no step, so a replay would see later ones.
    package func files(before key: String) async throws -> Manifest {
        try await self.inTurn(key) {
            let draft = try await self.shared.state.withLock { $0 }.draft(using: self.attempt.actors).draft
            draft.discard()
            return draft.base
        }
    }

    /// Adds one of the workspace's files, for the model, to the result of a `change` that has written nothing.
    ///
    /// The file is not copied, since the run holds its packs. It does not join the run's `files`.
    package func showing<Value>(_ file: ChatFile, with result: StepResult<Value>) -> StepResult<Value> {
        var result = result
        if result.files.findings == nil, let snapshot = self.shared.state.withLock({ $0.snapshot }) {
            result.files.findings = Findings(workspace: WorkspaceChange(before: snapshot, after: snapshot, packs: []))
        }
        result.files.findings?.attachments = Attachments(files: [file])
        return result
    }
}
