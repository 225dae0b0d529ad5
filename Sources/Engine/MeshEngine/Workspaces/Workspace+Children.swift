internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
package import MeshWorkspaces
internal import Synchronization

// A child that shares the workspace begins with its parent's snapshot. Its changes are merged when it has completed.
extension Workspace {
    /// Makes the call of an agent, which is the step with this key. Returns its output, and what the model must know.
    package func share(with agent: String, at key: String, _ call: () async throws -> String)
        async throws -> String
    {
        if self.shared.state.withLock({ $0.snapshot == nil }) {
            try await self.step("share", key: key + "/share") { _ in true }
        }
        let snapshot = self.shared.state.withLock { $0.snapshot }
        self.shared.lent.withLock { $0[key] = snapshot }
        let output: String
        do { output = try await call() } catch var error as AgentError {
            error.message += " (none of its changes to files were applied)"
            throw error
        }
        guard let change = self.attempt.recordedEnd(of: key)?.findings?.workspace else { return output }
        let notes = try await self.step("merge", key: key + StepKey.mergeSuffix) {
            try await $0.merge(change, of: agent, using: self.attempt.actors)
        }
        return ([output] + notes).joined(separator: "\n")
    }

    /// A step of the kind `files`.
    @discardableResult
    package func step<Value: Codable & Sendable>(
        _ name: String, key: String, _ body: (SnapshotDraft) async throws -> Value
    ) async throws -> Value {
        try await self.step(StepIdentity(key: key, kind: .files, name: name, input: nil)) { _ in
            try await self.change(body).result
        }
    }
}

extension SnapshotDraft {
    private static let notesMax = 20

    /// Returns a line for each conflict.
    func merge(_ change: WorkspaceChange, of agent: String, using actors: ActorClient) async throws -> [String] {
        let ancestor = try await Manifest(loading: change.before, using: actors)
        let other = try await Manifest(loading: change.after, using: actors)
        let conflicts = self.merge(other, since: ancestor, label: agent)
        let more = conflicts.count > Self.notesMax ? ["[and \(conflicts.count - Self.notesMax) more conflicts]"] : []
        return conflicts.prefix(Self.notesMax).map { conflict in
            let theirs = conflict.beside.map { "its version is in \($0)" } ?? "its change was not applied"
            return "[conflict: \(conflict.path) was changed here while \(agent) was working, so \(theirs)]"
        } + more
    }
}

extension Workspace {
    /// Lets a child share the workspace, if its parent has lent it for this step.
    static func share(with child: inout RunRequest, of attempt: Attempt, at key: String) throws {
        guard let snapshot = attempt.workspace?.lent.withLock({ $0[key] }) else { return }
        let permissions = attempt.service.permissions
        guard permissions.namespace(of: child.agent) == permissions.namespace(of: attempt.agent) else {
            throw AgentError(
                .notPermitted, "\(child.agent) is in another namespace, so it cannot share the workspace",
                hint: "remove 'workspace: true' from the tool")
        }
        guard ["Agent", WorkerRegistry.kind].contains(child.definition.kind) else {
            throw AgentError(
                .unsupported, "\(child.agent) is a flow, so it cannot share the workspace",
                hint: "remove 'workspace: true' from the tool")
        }
        child.workspace = snapshot
        child.parent?.sharesWorkspace = true
    }
}
