internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces
internal import Synchronization

/// Finds the writes of a worker that would replace a secret below `/state` with `[redacted]`.
///
/// A worker gets that text from its model, or from the recorded result of a step that has read the file.
struct SecretLosses {
    private let redactors: [Redactor]
    /// The written files that have the placeholder.
    private var suspects: [String: RedactedWrite.Scan] = [:]
    private(set) var paths: Set<String> = []

    init(by writes: [String: FileWrite], for redactors: @autoclosure () -> [Redactor]) {
        let files = writes.compactMapValues { $0.data.map { [UInt8]($0) } }
            .filter { RedactedWrite.hasPlaceholder($0.value) }
        let redactors = files.isEmpty ? [] : redactors()
        self.redactors = redactors
        if !redactors.isEmpty { self.suspects = files.mapValues { RedactedWrite.Scan(of: $0, for: redactors) } }
    }

    /// Compares the writes with the run's files as they are now, and as they were at its start.
    init(by writes: [String: FileWrite], in attempt: Attempt) async throws {
        self.init(by: writes, for: attempt.toolsRedactors)
        guard !self.suspects.isEmpty, !attempt.service.settings.isEphemeral, attempt.interceptor == nil else { return }
        let first = try await Workspace.State(of: attempt, inputs: [])
        let latest = attempt.workspace?.state.withLock { $0.snapshot } ?? first.snapshot
        let start = RecordedFiles(of: attempt.history).snapshot(before: 0) ?? first.start
        for snapshot in [start, latest].compactMap(\.self) {
            guard let files = try await attempt.actors.manifest(ifStored: snapshot) else { continue }
            try await self.compare(with: SnapshotDraft(files, using: attempt.actors))
        }
        let table = attempt.record.ownFiles(isPerOwner: attempt.actors.mesh.supports(.currentFormats))
        guard !attempt.record.hasLentWorkspace, let owner = table else { return }
        try await self.compare(withTableAt: owner, using: attempt.actors)
    }

    mutating func compare(with files: SnapshotDraft) async throws {
        for (path, written) in self.suspects {
            guard let entry = WorkPath(path).flatMap({ files[$0] }) else { continue }
            let old = try await RedactedWrite.Scan(of: entry, from: files.reader, for: self.redactors)
            if written.destroysSecret(in: old) { self.paths.insert(path) }
        }
    }

    private mutating func compare(withTableAt owner: ActorPath, using actors: ActorClient) async throws {
        let table = try await FileTable.read(at: owner, using: actors)
        for (path, written) in self.suspects where table.files[path] != nil {
            let content = try await actors.call(owner, GateActor.Command.readFile(path), as: StoredBytes?.self).answer
            let old = RedactedWrite.Scan(of: try await actors.read(content ?? StoredBytes()), for: self.redactors)
            if written.destroysSecret(in: old) { self.paths.insert(path) }
        }
    }

    /// Throws if there are any.
    func refuse() throws(AgentError) {
        guard let path = self.paths.min() else { return }
        throw AgentError(
            .notPermitted, Self.message(for: path),
            hint: "read and write the file in one step, and change only its other parts")
    }

    static func message(for path: String) -> String {
        "/state/\(path) was not saved, because that would replace a secret in it with \(Redactor.placeholder)"
    }
}
