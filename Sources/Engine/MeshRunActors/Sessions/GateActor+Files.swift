internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshStore
internal import MeshWorkspaces

// The commands that change a gate's files. `FileTable` stores them.
extension GateActor {
    static func write(_ changes: [FileChange], of run: String?, in turn: inout ActorTurn) throws(MeshError) {
        if let user = Self.user(ofFiles: turn.path) { turn.trace(user: user) }
        if let run { try FileTable.changeWriters(removing: run, in: &turn) }
        try FileTable.apply(changes, in: &turn)
    }

    /// The key in a `RunRecord.userFilesPath`.
    static func user(ofFiles path: ActorPath) -> String? {
        let parts = path.segments
        return parts.count == 4 && parts[1] == SystemPath.files.rawValue ? String(parts[3]) : nil
    }
}

extension GateActor.Record {
    mutating func put(
        _ files: SnapshotHold, origin: SnapshotHold, replacing old: Snapshot?, of count: Int, owner: String?,
        in turn: inout ActorTurn
    ) throws(MeshError) {
        let table = try FileTable.load(turn)
        let new = files.snapshot.isBlank ? nil : files.snapshot
        // The command is a repeat.
        if new != old, table.snapshot == new { return }
        if let run = self.running.first { throw .sessionHasOpenRun(run) }
        guard count == self.conversation.count, table.snapshot == old else {
            throw MeshError(.conflict, "the session's files have changed meanwhile", hint: "put the files again")
        }
        self.noteFilling(for: [], in: &turn)
        try FileTable.adopt(files, origin: origin, in: &turn)
        self.markUsed(by: owner, in: &turn)
    }

    /// Gives the session the files of a base. Returns false unless `run` holds it and it has no files yet.
    mutating func begin(_ files: SnapshotHold, for run: String, callers: [SessionTrace]?, in turn: inout ActorTurn)
        throws(MeshError) -> Bool
    {
        guard self.running.contains(run), try FileTable.load(turn).takesBase else { return false }
        self.noteFilling(for: callers ?? [], in: &turn)
        try FileTable.adopt(files, origin: files, in: &turn)
        return true
    }

    mutating func openVolume(_ id: String, in turn: inout ActorTurn) throws(MeshError) {
        if let user = GateActor.user(ofFiles: turn.path) { turn.trace(user: user) }
        // Nothing says who writes the shared files.
        if self.callers != nil {
            self.noteFilling(for: [], in: &turn)
            turn.store(self, as: GateActor.key)
        }
        try FileTable.openVolume(id, in: &turn)
    }
}
