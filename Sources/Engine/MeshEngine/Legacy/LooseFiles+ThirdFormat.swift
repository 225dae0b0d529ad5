internal import FoundationEssentials
internal import MeshAPI
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces
internal import Synchronization

// Until every member has snapshots, a step records whole files: new content among its attachments, and deletions and
// empty entries in its `files`. The session's table gets the sum when the run completes.
extension LooseFiles {
    var fits: Bool {
        let sizes = self.files.map { $1.file?.size ?? self.stored[$0]?.size ?? 0 }
        return sizes.count <= FileTable.countMax && sizes.reduce(0, +) <= ListedFiles.bytesMax
    }

    mutating func apply(_ end: StepEnd) {
        guard let writes = end.files else { return }
        for (path, write) in writes {
            self.files[path] = write.data.map { .step(ChatFile(name: path, mediaType: "", bytes: Array($0))) }
        }
        for file in end.findings?.attachments?.files ?? [] { self.files[file.name] = .step(file) }
    }

    func changes(
        leaving draft: SnapshotDraft, since before: Manifest, mediaType: Workspace.MediaTypes,
        _ actors: ActorClient
    ) async throws -> FileChanges {
        let old = Dictionary(before.tableEntries) { $1 }
        let new = draft.base.tableEntries
        guard new.count <= FileTable.countMax, draft.base.size <= ListedFiles.bytesMax,
            new.allSatisfy({ $0.path.utf8.count <= FileTable.pathBytesMax })
        else {
            throw AgentError(
                .tooLarge, "until every member is upgraded, a workspace has at most \(Self.limits), and short paths")
        }
        var changes = FileChanges()
        var attached = [ChatFile]()
        var writes = Dictionary(Set(old.keys).subtracting(new.map(\.path)).map { ($0, FileWrite(data: nil)) }) { $1 }
        for (path, entry) in new where !entry.hasContent(of: old[path]) {
            let bytes = try await draft.reader.read(entry)
            if bytes.isEmpty {
                writes[path] = FileWrite(data: Data())
            } else {
                attached.append(ChatFile(name: path, mediaType: mediaType(path, bytes), bytes: bytes))
            }
        }
        if !attached.isEmpty { changes.findings = Findings(attachments: try await actors.store(attached)) }
        if !writes.isEmpty || !attached.isEmpty { changes.writes = writes }
        return changes
    }
}

extension Workspace {
    /// Until every member has snapshots, this gives the files to the session, provided that the run now completes.
    package func keepLooseFiles() async throws {
        let state = self.shared.state.withLock { $0 }
        guard self.attempt.session != nil, self.attempt.interceptor == nil,
            !state.isUpgraded(in: self.attempt.actors.mesh)
        else { return }
        var writes = state.loose.stored.filter { state.loose.files[$0.key] == nil }.mapValues { _ in
            FileWrite(data: nil)
        }
        for (path, bytes) in try await state.loose.runsFiles(using: self.attempt.actors) {
            writes[path] = FileWrite(data: Data(bytes))
        }
        let changes = try await self.attempt.prepareFiles(writes, bytesMax: ListedFiles.bytesMax)
        self.attempt.change { $0.files = changes }
    }
}
