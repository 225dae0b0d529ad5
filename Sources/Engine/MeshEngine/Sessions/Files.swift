internal import FoundationEssentials
internal import MeshAPI
package import MeshCore
internal import MeshRuns
package import MeshStore
internal import MeshWorkers
package import MeshWorkspaces
internal import Synchronization

/// What a completed run does to one file.
package struct FileChange: Codable, Sendable {
    var path: String
    /// Nil deletes it.
    var content: StoredBytes?

    package init(path: String, content: StoredBytes? = nil) { (self.path, self.content) = (path, content) }

    private enum CodingKeys: String, CodingKey { case path, content }
}

/// The files of a `GateActor`, by path. A stored format. A small file's bytes have a key of their own in the state.
///
/// Once a workspace has used a session's files, they are in `snapshot`, but for those whose paths a snapshot cannot have.
package struct FileTable: Codable, Sendable {
    package struct File: Codable, Sendable {
        package var size: Int
        package var modified: UInt64
        var blob: Blob?

        private enum CodingKeys: String, CodingKey { case size, modified, blob }
    }

    /// With a conversation's entries they fit an actor's keys, and a turn can claim and release a blob for each.
    package static let countMax = 500
    package static let pathBytesMax = 255
    private static let key = "files"
    private static let holders = (files: "session", origin: "origin")

    package var files: [String: File] = [:]
    /// The id of the `Volume` with the shared files, once one has been written.
    package var volume: String?
    package var snapshot: Snapshot?
    /// The files that were put, without the changes of runs.
    package var origin: Snapshot?
    /// The name of the base that they began with.
    package var base: String?
    /// The runs without a session whose changes are expected, and since when.
    var writers: [String: UInt64]?

    private enum CodingKeys: String, CodingKey { case files, volume, snapshot, origin, base, writers }

    package var isEmpty: Bool {
        self.files.isEmpty && self.volume == nil && self.snapshot ?? self.origin == nil && self.base == nil
            && self.writers == nil
    }

    /// It has neither files nor a base. A command may have left scratch space.
    package var takesBase: Bool {
        self.files.isEmpty && self.volume == nil && self.snapshot?.root == nil && self.origin == nil && self.base == nil
    }

    /// The id of a session's `SnapshotActor`.
    static func store(ofSession path: ActorPath) -> String { digest("snapshots", path.description) }

    /// Makes the snapshot the session's files.
    static func adopt(_ files: SnapshotHold, origin: SnapshotHold? = nil, in turn: inout ActorTurn) throws(MeshError) {
        let loose = try Self.load(turn).files.keys.filter { WorkPath(inTable: $0) != nil }
        try Self.apply(loose.sorted().map { FileChange(path: $0) }, in: &turn)
        var table = try Self.load(turn)
        let snapshot = files.snapshot.isBlank ? nil : files.snapshot
        let store = files.snapshot.store
        if snapshot != table.snapshot { turn.hold(files.packs, in: store, as: Self.holders.files, replaces: true) }
        table.snapshot = snapshot
        table.base = table.base ?? files.base
        if let origin {
            turn.hold(origin.packs, in: store, as: Self.holders.origin, replaces: true)
            table.origin = origin.snapshot.root == nil ? nil : origin.snapshot
        }
        table.save(in: &turn)
    }

    func save(in turn: inout ActorTurn) {
        if self.isEmpty { turn.state[Self.key] = nil } else { turn.store(self, as: Self.key) }
    }

    static func load(_ turn: ActorTurn) throws(MeshError) -> FileTable { try turn.load(Self.key) ?? FileTable() }

    static func exists(in turn: ActorTurn) -> Bool { turn.state[Self.key] != nil }

    /// Answers the id of the volume, which is `id` unless there is one.
    static func openVolume(_ id: String, in turn: inout ActorTurn) throws(MeshError) {
        var table = try Self.load(turn)
        table.volume = table.volume ?? id
        turn.store(table, as: Self.key)
        turn.reply(table.volume ?? id)
    }

    /// Frees what the files occupy outside the actor, whose state is about to be removed.
    func release(in turn: inout ActorTurn) {
        for file in self.files.values { turn.release(file.blob) }
        if let volume = self.volume { Volume.drop(volume, in: &turn) }
        if let store = self.snapshot?.store { turn.release(Self.holders.files, in: store) }
        if let store = self.origin?.store { turn.release(Self.holders.origin, in: store) }
    }

    func content(of path: String, in turn: ActorTurn) -> StoredBytes? {
        guard let index = self.files.index(forKey: path) else { return nil }
        let (path, file) = self.files[index]
        return StoredBytes(data: turn.state["/" + path].map { Data($0) }, blob: file.blob)
    }

    /// Deletions come first. A new file beyond the limit is dropped, which only concurrent runs can cause.
    static func apply(_ changes: [FileChange], in turn: inout ActorTurn) throws(MeshError) {
        guard !changes.isEmpty else { return }
        var table = try Self.load(turn)
        for change in changes {
            guard let index = table.files.index(forKey: change.path) else { continue }
            let (path, file) = table.files.remove(at: index)
            turn.state["/" + path] = nil
            turn.release(file.blob)
        }
        for change in changes where table.files.count < Self.countMax {
            guard let content = change.content else { continue }
            table.files[change.path] = File(size: content.size, modified: turn.now, blob: content.blob)
            if let data = content.data { turn.state["/" + change.path] = Array(data) }
            turn.claim(content.blob)
        }
        table.save(in: &turn)
    }
}

extension FileTable.File {
    package init(_ entry: FileEntry) { self.init(size: entry.size, modified: entry.milliseconds) }
}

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

extension RunRecord {
    /// The `GateActor` that has this run's files.
    package var filesOwner: ActorPath? {
        guard self.session == nil else { return self.open?.gates.all.first?.actor }
        // An SDK that reports no source reads the agent's files, for every user.
        let knowsUsers = (self.open?.claim?.code ?? self.code)?.source != nil
        return (knowsUsers ? self.userFilesPath : nil) ?? SystemPath.files(self.agent)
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
        guard !writes.isEmpty, !self.service.settings.isEphemeral, let owner = self.record.filesOwner else { return [] }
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
        let table = try await FileTable.read(at: owner, using: self.actors)
        var writes = writes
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
        if self.record.session == nil, !changes.isEmpty {
            _ = try await self.actors.call(owner, GateActor.Command.expectFiles(run: self.id), as: Bool.self)
        }
        return changes
    }
}
