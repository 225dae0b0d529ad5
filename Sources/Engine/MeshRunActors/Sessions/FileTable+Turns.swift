internal import FoundationEssentials
internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshStore
internal import MeshWorkspaces

extension FileTable {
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

    /// Deletions come first. A new file beyond the limit is dropped, which only the overlapping runs of 0.7.0 cause.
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
