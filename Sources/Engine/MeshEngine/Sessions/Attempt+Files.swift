internal import FoundationEssentials
internal import MeshAPI
package import MeshCore
package import MeshJournal
internal import MeshRunActors
internal import MeshRuns
package import MeshStore
package import MeshWorkspaces
internal import Synchronization

extension SnapshotDraft {
    /// A draft without changes that has all files of a session, and the table that it was made from.
    package static func ofSession(at gate: ActorPath, using actors: ActorClient) async throws
        -> (draft: SnapshotDraft, table: FileTable)
    {
        let table = try await FileTable.read(at: gate, using: actors)
        let snapshot = table.snapshot ?? Snapshot(emptyIn: FileTable.store(ofSession: gate))
        let draft = SnapshotDraft(try await Manifest(loading: snapshot, using: actors), using: actors)
        try await LooseFiles(table, at: gate).addSessions(to: draft, using: actors)
        try await draft.save()
        return (draft, table)
    }
}

extension Attempt {
    /// With the exchange and the output, the changes fit the run's last turn.
    private static let changesMax = (inlineBytes: 48 << 10, bytes: 384 << 10)

    var hasUsedWorkspace: Bool {
        self.withHistory { $0.record.workspace != nil } || self.workspace?.state.withLock { $0.snapshot } != nil
    }

    /// The files of a conversation's tools begin a workspace, since a rewind restores only that.
    private func writesToWorkspace(of table: FileTable) async throws -> Bool {
        guard self.session != nil else { return false }
        guard table.snapshot == nil, !self.hasUsedWorkspace else { return true }
        try await self.refreshOrAbandon()
        return try await !ToolWrites(of: self).unapplied().isEmpty
    }

    /// Checks the files that the function has changed, and stores the large ones. The run commits them when it completes.
    func prepareFiles(_ writes: [String: FileWrite]) async throws -> [FileChange] {
        guard !writes.isEmpty, !self.service.settings.isEphemeral else { return [] }
        let isPerOwner = self.record.session == nil && self.actors.mesh.supports(.currentFormats)
        guard let owner = self.record.ownFiles(isPerOwner: isPerOwner) else { return [] }
        if isPerOwner { self.ownFiles.withLock { $0.useTableOfOwner() } }
        for (path, write) in writes {
            guard write.data == nil || 1...FileTable.pathBytesMax ~= path.utf8.count else {
                throw AgentError(.invalidOutput, "a path below /state has 1 to \(FileTable.pathBytesMax) bytes")
            }
            guard write.data?.count ?? 0 <= AgentLimits.valueBytesMax else {
                throw AgentError(.tooLarge, "/state/\(path) has more than \(AgentLimits.valueBytesMax >> 20) MiB")
            }
        }
        if let lent = LentWorkspace(of: self) {
            try await lent.keep(writes)
            return []
        }
        let writer = self.record.session == nil ? FileWriter(run: self.id, gate: owner, actors: self.actors) : nil
        let table: FileTable
        var writes = writes
        if let writer {
            table = try await writer.awaitTurn()
            writes = try await writer.merging(writes, into: table)
        } else {
            table = try await FileTable.read(at: owner, using: self.actors)
        }
        var stored = table.files
        if try await self.writesToWorkspace(of: table) {
            let inWorkspace = writes.filter { WorkPath(inTable: $0.key) != nil }
            self.ownFiles.withLock { $0.keep(forWorkspace: inWorkspace) }
            writes = writes.filter { inWorkspace[$0.key] == nil }
            stored = stored.filter { WorkPath(inTable: $0.key) == nil }
        }
        let written = writes.filter { $0.value.data != nil || stored[$0.key] != nil }
        let tooMany = AgentError(
            .tooLarge, "/state has room for \(FileTable.countMax) files and directories",
            hint: "delete some, or use shared files or artifacts")
        let count = stored.keys.count { writes[$0] == nil } + writes.values.count { $0.data != nil }
        guard count <= FileTable.countMax else { throw tooMany }
        var changes = [FileChange]()
        var room = Self.changesMax.inlineBytes
        for (path, write) in written.sorted(by: { $0.key < $1.key }) {
            var content = write.data.map { StoredBytes(data: $0) }
            if let data = write.data, data.count > min(room, StoredBytes.inlineBytesMax) {
                content = StoredBytes(blob: try await self.actors.writeBlob(Array(data)))
            }
            room -= content?.data?.count ?? 0
            changes.append(FileChange(path: path, content: content))
        }
        guard JSON.encode(changes).count <= Self.changesMax.bytes else { throw tooMany }
        if changes.isEmpty { try await writer?.giveUpTurn() }
        return changes
    }
}
