package import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
package import MeshWorkspaces
internal import Synchronization

extension Workspace {
    /// `change` for a tool's call. It throws, and keeps no change, if the call has written `[redacted]` over a secret.
    package func changeKeepingSecrets<Value>(_ body: (SnapshotDraft) async throws -> Value) async throws
        -> (result: StepResult<Value>, written: [WorkPath])
    {
        try await self.change { draft in
            let before = draft.base
            let value = try await body(draft)
            try await draft.save()
            try await self.checkSecrets(in: draft, since: before)
            return value
        }
    }

    /// What hides the node's and the team's secrets in a tool's result.
    package var redactors: [Redactor] { self.attempt.toolsRedactors }

    private func checkSecrets(in draft: SnapshotDraft, since before: Manifest) async throws {
        let written = draft.base.changes(since: before).filter { path in
            !path.isOfGit && draft[path]?.pieces != nil && draft[path]?.hasContent(of: before[path]) == false
        }
        guard !written.isEmpty else { return }
        let redactors = self.redactors
        guard !redactors.isEmpty else { return }
        // An earlier call of the run may have removed or emptied the file.
        let first = RecordedFiles(of: self.attempt.history).snapshot(before: 0)
        let start = try await self.attempt.actors.manifest(ifStored: first ?? self.shared.state.withLock { $0.start })
        for path in written {
            let earlier = Set([before[path], start?[path]].compactMap(\.self)).filter { $0.size > 0 }
            guard !earlier.isEmpty, let entry = draft[path],
                try await RedactedWrite.destroysSecret(entry, replacing: earlier, from: draft.reader, for: redactors)
            else { continue }
            let refusal = RedactedWrite.refusal(for: path.text)
            throw AgentError(.notPermitted, refusal.message, hint: refusal.hint)
        }
    }
}

extension Attempt {
    /// Empty if there are no secrets.
    var toolsRedactors: [Redactor] {
        [Secrets.freshRedactor, self.teamsRedactor(forStepOfKind: .tool)].filter { !$0.isEmpty }
    }
}
