internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
package import MeshWorkspaces

extension Workspaces {
    /// A session that does not exist yet has no files.
    ///
    /// - Parameter mesh: the mesh's id.
    package func versions(ofSession name: String, of agent: String, within top: WorkPath?, mesh: String) async throws
        -> WorkspaceVersions
    {
        let path = try self.service.path(ofSession: name, agent: agent)
        let gate = try await self.service.sessions.settledSession(at: path)
        let (draft, table) = try await SnapshotDraft.ofSession(at: path, using: self.actors)
        if table.snapshot != draft.base.snapshot { draft.discard() }
        return WorkspaceVersions(
            draft.base, origin: try await self.origin(in: table), within: top,
            workspace: digest(mesh, path.description),
            revision: Self.revision(of: table, at: gate))
    }

    package func versions(ofRun id: String, step key: String?, within top: WorkPath?, mesh: String) async throws
        -> WorkspaceVersions
    {
        let (run, files) = try await self.files(ofRun: id, step: key)
        let first = try RecordedFiles(of: run).snapshots(around: nil).before
        let start = try await self.actors.manifest(ifStored: first) ?? Manifest(emptyIn: first.store)
        guard let session = run.record.session else {
            return WorkspaceVersions(files.after, origin: start, within: top, workspace: digest(mesh, run.id))
        }
        let path = try SessionPath.path(ofSession: session, agent: run.agent, owner: run.record.owner)
        let origin = try await self.origin(in: FileTable.read(at: path, using: self.actors))
        return WorkspaceVersions(
            files.after, origin: origin, start: start, within: top, workspace: digest(mesh, path.description))
    }

    /// A worker's run can change the files outside the snapshot without adding to the conversation.
    static func revision(of table: FileTable, at gate: GateActor.Record) -> String {
        let loose = table.files.map { "\($0.value.modified) \($0.value.size) \($0.key)" }.sorted()
        let snapshots = JSON.encode([table.snapshot, table.origin])
        return contentDigest(of: snapshots + JSON.encode([String(gate.conversation.count)] + loose))
    }

    private func origin(in table: FileTable) async throws -> Manifest {
        try await Manifest(loading: table.origin ?? Snapshot(emptyIn: ""), using: self.actors)
    }
}
