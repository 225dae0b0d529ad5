package import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkspaces

extension RecordedFiles {
    /// What the parent's step gets of this run's files: the changes to a shared workspace, or for a flow or a function
    /// a copy of the files that this run's steps have returned. An agent's model gets only what its tools say.
    ///
    /// - Parameter lastChange: that of the run's end, if the journal does not have it yet.
    package func forParent(in engine: Engine, after lastChange: WorkspaceChange? = nil) async throws -> Findings {
        let actors = engine.actors.persistent
        if self.history.record.hasLentWorkspace {
            guard let start = self.history.record.workspace, let last = lastChange?.after ?? self.snapshot(),
                last != start
            else {
                return Findings()
            }
            let packs = try await Manifest(loading: last, using: actors).packs.sorted()
            return Findings(workspace: WorkspaceChange(before: start, after: last, packs: packs))
        }
        let files = self.listed.map(\.file)
        guard let parent = self.history.record.parent, !files.isEmpty,
            engine.agent(parent.agent)?.contract.kind != "Agent",
            try await actors.record(of: parent.run)?.rows == nil
        else { return Findings() }
        var room = ListedFiles()
        var copies = [ChatFile]()
        for var file in files where room.take(file.size) {
            file.bytes = try await actors.bytes(of: file)
            copies.append(file)
        }
        return Findings(attachments: try await actors.store(copies))
    }
}
