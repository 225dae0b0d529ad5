internal import Glibc
internal import MeshAPI
internal import MeshServices
internal import Synchronization

/// The SQLite file of `memory.copy_to`, which other programs read while the node writes it.
struct SQLiteCopyFile: Sendable {
    /// Two connections cannot turn the write-ahead log on at once.
    private static let creation = Mutex(())
    private static let checkpointTriesMax = 20
    private static let checkpointWaitMilliseconds: UInt32 = 50

    private let database: SQLiteDatabase

    init(path: String) { self.database = SQLiteDatabase(path: path) }

    /// Runs `body` in one transaction. If it `erases`, this returns only once no file has the deleted rows.
    func write(erases: Bool, _ body: @escaping @Sendable (SQLExecutor) throws -> Void) async throws {
        try await BlockingWork.run { work in
            try Self.creation.withLock { _ in try self.createIfNeeded(work) }
            // A reader without the right to write the directory cannot create the files of the log.
            try self.database.withConnection(readOnly: false, keepsLog: true, work: work) { execute in
                for text in ["PRAGMA secure_delete = ON", "PRAGMA journal_size_limit = 0", "BEGIN IMMEDIATE"] {
                    _ = try execute(SQLStatement(text), 1)
                }
                try body(execute)
                _ = try execute(SQLStatement("COMMIT"), 1)
                let isEmptied = try Self.emptyLog(tries: erases ? Self.checkpointTriesMax : 1, execute)
                guard isEmptied || !erases else {
                    throw AgentError(
                        .databaseFailed, "SQLite: an open transaction keeps deleted rows in \(self.database.path)",
                        hint: "end the transaction of the program that reads the file")
                }
            }
        }
    }

    /// SQLite gives the files of the log the mode of the database. A file that exists keeps its mode.
    private func createIfNeeded(_ work: BlockingWork) throws {
        var status = stat()
        // The C functions use the path and `status` only during the calls.
        if unsafe stat(self.database.path, &status) != 0 {
            // If this fails, so does the connection, which then says why.
            let file = unsafe open(self.database.path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
            if file >= 0 { close(file) }
        }
        guard status.st_size == 0 else { return }
        try self.database.withConnection(readOnly: false, work: work) { execute in
            _ = try execute(SQLStatement("PRAGMA journal_mode = WAL"), 1)
        }
    }

    /// Until then the database and its log have the old pages. False if a reader still uses them.
    private static func emptyLog(tries: Int, _ execute: SQLExecutor) throws -> Bool {
        // Waiting in SQLite would block other writers.
        _ = try execute(SQLStatement("PRAGMA busy_timeout = 0"), 1)
        for index in 0..<tries {
            if index > 0 { usleep(Self.checkpointWaitMilliseconds * 1_000) }
            if try execute(SQLStatement("PRAGMA wal_checkpoint(TRUNCATE)"), 1).rows.first?.first == 0 { return true }
        }
        return false
    }
}
