internal import Glibc
internal import MeshCore

extension Database {
    /// Opens the database of a node, making it if there is none. What the journal has goes to table files first, so the journal
    /// goes on with nothing.
    static func open(
        _ path: String, options: DatabaseOptions
    ) throws(StorageError) -> (database: Database, journal: FoundJournal) {
        try self.refuseLeftovers(in: path)
        let database = try Database(path: path, options: options)
        let journal = try database.catchUp()
        try database.flush()
        return (database, journal)
    }

    /// Opens the database of a stopped node as its next start would find it, without changing a byte.
    static func inspect(_ path: String) throws(StorageError) -> (database: Database, journal: FoundJournal) {
        try self.refuseLeftovers(in: path)
        guard fileExists(path + "/CURRENT") else {
            throw StorageError(.unreadable, operation: "open the database \(path)", detail: "there is none")
        }
        let options = try DatabaseOptions(memory: Self.inspectionMemory, isForReading: true)
        let database = try Database(path: path, in: try ScratchDirectory(of: path), options: options)
        return (database, try database.catchUp())
    }

    /// Enough for all that a journal has, so that nothing is flushed.
    private static let inspectionMemory = 768 << 20

    /// Without `CURRENT`, RocksDB would take a directory full of data for an empty one and begin anew.
    private static func refuseLeftovers(in path: String) throws(StorageError) {
        guard !fileExists(path + "/CURRENT") else { return }
        let leftovers = try fileNames(in: path).filter {
            // A manifest alone is what a crash leaves of a database that was just being made.
            $0.hasSuffix(".sst") || JournalFormat.slot(of: $0) != nil
        }
        guard let first = leftovers.min() else { return }
        throw StorageError(
            .corrupt, operation: "open the database \(path)",
            detail: "its file CURRENT is missing, but other files exist, such as \(first); restore the directory "
                + "from a backup, or move it away and start empty")
    }

    // MARK: The journal

    private static let replayedBytesMax = 1 << 20

    /// Brings to memory what the journal has and table files may not have. Doing a change again does no harm, as long as all that
    /// came after it is done again too; but states are changed without the journal as well, so for them it is written down how far
    /// they had come.
    private func catchUp() throws(StorageError) -> FoundJournal {
        try self.refuseOtherFormats()
        var journal = try FoundJournal(in: self.path)
        let known = try self.recordOfStates()
        var changed = known
        var batch = WriteBatch(self.families)
        try journal.replay { number, changes throws(StorageError) in
            do throws(WireError) {
                try batch.add(recorded: changes) { change in
                    guard change.family == .groupState else { return true }
                    changed = max(changed, number)
                    return number > known
                }
            } catch {
                throw StorageError(
                    .corrupt, operation: "open the database \(self.path)",
                    detail:
                        "record \(number) of its journal is invalid (\(error)); restore the directory from a backup")
            }
            guard batch.byteCount > Self.replayedBytesMax else { return }
            try self.write(batch)
            batch.clear()
        }
        if changed > known {
            var last = Changes()
            Self.putRecordOfStates(changed, into: &last)
            batch.add(last)
        }
        if !batch.isEmpty { try self.write(batch) }
        journal.finish(known: known)
        return journal
    }

    /// The last record of the journal that had changed states.
    private func recordOfStates() throws(StorageError) -> UInt64 {
        guard let value = try self.get(.groupState, GroupKeys.record) else { return 0 }
        do throws(WireError) {
            return try FieldCodec.open(GroupKeys.record, value.raw) { reader throws(WireError) in try reader.read() }
        } catch {
            throw StorageError(
                .corrupt, operation: "open the database \(self.path)",
                detail:
                    "the record of its applied positions is corrupt (\(error)); restore the directory from a backup")
        }
    }

    static func putRecordOfStates(_ number: UInt64, into changes: inout Changes) {
        changes.put(.groupState, GroupKeys.record, FieldCodec.encrypt(GroupKeys.record) { $0.write(number) })
    }
}

/// The names in a directory; none if there is no directory.
func fileNames(in path: String) throws(StorageError) -> [String] {
    guard let directory = unsafe opendir(path) else {
        if errno == ENOENT { return [] }
        throw fileError(.unreadable, "read the directory \(path)", fix: "check its owner and mode")
    }
    defer { unsafe closedir(directory) }
    var names: [String] = []
    while let entry = unsafe readdir(directory) {
        let name = unsafe withUnsafePointer(to: &entry.pointee.d_name) { name in
            unsafe name.withMemoryRebound(to: CChar.self, capacity: 256) { unsafe String(cString: $0) }
        }
        if name != ".", name != ".." { names.append(name) }
    }
    return names
}

/// What the system said last, with what it was about.
func fileError(_ code: StorageError.Code, _ operation: String, fix: String? = nil) -> StorageError {
    let number = errno
    let reason = unsafe strerror(number).map { unsafe String(cString: $0) } ?? "error \(number)"
    return StorageError(code, operation: operation, detail: fix.map { "\(reason); \($0)" } ?? reason)
}
