internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRunActors
internal import MeshStore
internal import MeshWorkspaces

extension FileEntry {
    /// The time of an entry of a session's origin that a rewind has set in place of a later put. No archive has it.
    fileprivate static let takenBack = Int.min

    var isTakenBack: Bool { self.modified == Self.takenBack }
}

extension Sessions {
    /// The session's origin without the puts that a rewind to `restored` takes back. Nil if there are none.
    ///
    /// Otherwise a diff would remove the user's work, and `files get` would take the older files for an agent's changes.
    func origin(
        at path: ActorPath, restoring restored: SnapshotHold?, removing exchanges: [Exchange], from position: Int,
        of gate: GateActor.Record
    ) async throws -> SnapshotHold? {
        guard let restored else { return nil }
        let table = try await FileTable.read(at: path, using: self.actors)
        guard let stored = table.origin else { return nil }
        let origin = try await Manifest(loading: stored, using: self.actors)
        let files = try await Manifest(loading: restored.snapshot, using: self.actors)
        let draft = SnapshotDraft(origin, using: self.actors)
        var takenBack = Set<WorkPath>()
        // An earlier rewind that kept the files has removed the exchanges that would show a put.
        var isIncomplete = (position..<gate.conversation.count).contains {
            gate.hasRewound(runCreated: .max, history: $0)
        }
        // A put gives the origin and the files the same entry, with its time. The next run begins with that entry.
        for snapshot in Set(exchanges.compactMap(\.files?.before) + [table.snapshot].compactMap(\.self)) {
            guard let later = try await self.actors.manifest(ifStored: snapshot) else {
                isIncomplete = true
                continue
            }
            takenBack.formUnion(
                later.changes(since: files).filter {
                    origin[$0]?.modified == later[$0]?.modified && FileEntry.isSame(origin[$0], later[$0])
                })
        }
        if isIncomplete, let snapshot = table.snapshot {
            let current = try await Manifest(loading: snapshot, using: self.actors)
            takenBack.formUnion(
                current.changes(since: files).filter { origin[$0]?.modified ?? .min > files[$0]?.modified ?? .min })
        }
        for path in takenBack.sorted()
        where origin[path]?.isDirectory == false && !FileEntry.isSame(origin[path], files[path]) {
            if var entry = files[path] {
                entry.modified = FileEntry.takenBack
                draft.set(path, to: entry)
            } else {
                draft.replace(path, with: nil)
            }
        }
        // If the two together are too large, the diff begins anew.
        guard (try? draft.checkLimits()) != nil else { return restored }
        return try await draft.save(followsRemoval: true).snapshot == stored ? nil : SnapshotHold(draft.base)
    }
}
