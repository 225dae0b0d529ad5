package import MeshAPI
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
    package var redactors: [Redactor] { [Secrets.freshRedactor, self.attempt.teamsRedactor(forStepOfKind: .tool)] }

    private func checkSecrets(in draft: SnapshotDraft, since before: Manifest) async throws {
        let written = draft.base.changes(since: before).filter { path in
            !path.isOfGit && draft[path]?.pieces != nil && draft[path]?.hasContent(of: before[path]) == false
        }
        guard !written.isEmpty else { return }
        let ofNode = Secrets.freshRedactor
        let ofTeam = self.attempt.teamsRedactor(forStepOfKind: .tool)
        guard !ofNode.isEmpty || !ofTeam.isEmpty else { return }
        func redact(_ bytes: [UInt8]) -> [UInt8] {
            let text = ofTeam.redact(ofNode.redact(bytes))
            // The tool `read` also hides a secret of several lines in a file with CRLF.
            return text.contains(0x0D) ? ofTeam.redact(ofNode.redact(text.filter { $0 != 0x0D })) : text
        }
        // An earlier call of the run may have removed or emptied the file.
        let first = RecordedFiles(of: self.attempt.history).snapshot(before: 0)
        let start = try await self.attempt.actors.manifest(ifStored: first ?? self.shared.state.withLock { $0.start })
        for path in written {
            let earlier = Set([before[path], start?[path]].compactMap(\.self)).filter { $0.size > 0 }
            guard !earlier.isEmpty, let entry = draft[path],
                try await RedactedWrite.destroysSecret(
                    entry, replacing: earlier, from: draft.reader, redacting: redact)
            else { continue }
            let refusal = RedactedWrite.refusal(for: path.text)
            throw AgentError(.notPermitted, refusal.message, hint: refusal.hint)
        }
    }
}
