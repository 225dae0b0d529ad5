internal import MeshAPI
internal import MeshServices

/// A SQLite file, through libsqlite3. One call owns the handles that it opens, and closes them.
package struct SQLiteDatabase: Sendable {
    private typealias Text = UnsafePointer<CChar>
    private typealias Output = UnsafeMutablePointer<OpaquePointer?>
    private typealias Status = @convention(c) (OpaquePointer?) -> Int32
    private typealias Progress = @convention(c) (UnsafeMutableRawPointer) -> Int32

    package let path: String

    package init(path: String) { self.path = path }

    /// The file must exist.
    package func run(_ statement: SQLStatement, readOnly: Bool, rowsMax: Int) async throws -> SQLResult {
        try await BlockingWork.run { work in
            try self.withConnection(readOnly: readOnly, work: work) { try $0(statement, rowsMax) }
        }
    }

    /// The file must exist. `keepsLog` leaves the files of its write-ahead log in place when the connection closes.
    func withConnection<Value>(
        readOnly: Bool, keepsLog: Bool = false, work: BlockingWork, _ body: (SQLExecutor) throws -> Value
    ) throws -> Value {
        let library = try SharedLibrary("libsqlite3.so.0", package: "libsqlite3-0")
        let open: @convention(c) (Text, Output, Int32, Text?) -> Int32 = try unsafe library.function("sqlite3_open_v2")
        let close: Status = try unsafe library.function("sqlite3_close")
        var database: OpaquePointer? = nil
        defer { _ = unsafe close(database) }
        // SQLITE_OPEN_READONLY or SQLITE_OPEN_READWRITE.
        guard unsafe open(self.path, &database, readOnly ? 1 : 2, nil) == 0 else {
            throw AgentError(
                .databaseFailed, "SQLite cannot open \(self.path)",
                hint: "check that it exists on this node; for a copy, its directory must exist and be writable")
        }
        try unsafe Self.restrict(database, library, work)
        if keepsLog {
            let control: @convention(c) (OpaquePointer?, Text?, Int32, UnsafeMutablePointer<Int32>) -> Int32 =
                try unsafe library.function("sqlite3_file_control")
            var isOn: Int32 = 1
            // SQLITE_FCNTL_PERSIST_WAL, which reads the number only during the call.
            _ = unsafe control(database, nil, 10, &isOn)
        }
        return try body { try unsafe Self.execute($0, in: database, library, rowsMax: $1) }
    }

    /// A statement cannot reach other files, build huge values, or outlive its caller.
    private static func restrict(_ database: OpaquePointer?, _ library: SharedLibrary, _ work: BlockingWork) throws {
        typealias Limit = @convention(c) (OpaquePointer?, Int32, Int32) -> Int32
        let limit: Limit = try unsafe library.function("sqlite3_limit")
        // SQLITE_LIMIT_ATTACHED and SQLITE_LIMIT_LENGTH.
        _ = unsafe (limit(database, 7, 0), limit(database, 0, 16 << 20))
        let wait: @convention(c) (OpaquePointer?, Int32) -> Int32 = try unsafe library.function("sqlite3_busy_timeout")
        _ = unsafe wait(database, 5_000)
        let watch: @convention(c) (OpaquePointer?, Int32, Progress, UnsafeMutableRawPointer) -> Void =
            try unsafe library.function("sqlite3_progress_handler")
        let shouldStop: Progress = {
            unsafe Unmanaged<BlockingWork>.fromOpaque($0).takeUnretainedValue().shouldStop ? 1 : 0
        }
        // The caller keeps `work` alive until the database is closed.
        unsafe watch(database, 10_000, shouldStop, Unmanaged.passUnretained(work).toOpaque())
    }

    private static func execute(
        _ statement: SQLStatement, in database: OpaquePointer?, _ library: SharedLibrary, rowsMax: Int
    ) throws -> SQLResult {
        typealias Column = @convention(c) (OpaquePointer?, Int32) -> Text?
        let prepare: @convention(c) (OpaquePointer?, Text, Int32, Output, Output?) -> Int32 =
            try unsafe library.function("sqlite3_prepare_v2")
        let message: @convention(c) (OpaquePointer?) -> Text = try unsafe library.function("sqlite3_errmsg")
        let finalize: Status = try unsafe library.function("sqlite3_finalize")
        let step: Status = try unsafe library.function("sqlite3_step")
        let count: Status = try unsafe library.function("sqlite3_column_count")
        let name: Column = try unsafe library.function("sqlite3_column_name")
        let value: Column = try unsafe library.function("sqlite3_column_text")
        let type: @convention(c) (OpaquePointer?, Int32) -> Int32 = try unsafe library.function("sqlite3_column_type")
        func check(_ status: Int32) throws {
            // SQLITE_OK, SQLITE_ROW and SQLITE_DONE.
            guard ![0, 100, 101].contains(status) else { return }
            let text = unsafe String(cString: message(database))
            throw AgentError(.databaseFailed, "SQLite: \(text)")
        }

        var query: OpaquePointer? = nil
        defer { _ = unsafe finalize(query) }
        try unsafe check(prepare(database, statement.text, -1, &query, nil))
        for (index, parameter) in statement.parameters.enumerated() {
            try unsafe check(self.bind(parameter, at: Int32(clamping: index + 1), in: query, library))
        }
        var result = SQLResult()
        let columns = unsafe 0..<count(query)
        result.columns = columns.map { unsafe name(query, $0).map { unsafe String(cString: $0) } ?? "" }
        while !result.isTruncated {
            let status = unsafe step(query)
            try check(status)
            guard status == 100 else { break }
            let row = columns.map { column -> JSONValue in
                // SQLITE_INTEGER is 1, and SQLITE_FLOAT 2.
                let isNumber = unsafe type(query, column) <= 2
                guard let pointer = unsafe value(query, column) else { return .null }
                let text = unsafe String(cString: pointer)
                return (isNumber ? try? JSON.decode(from: text.utf8) : nil) ?? .string(text)
            }
            result.add(row, rowsMax: rowsMax)
        }
        return result
    }

    private static func bind(_ value: JSONValue, at index: Int32, in query: OpaquePointer?, _ library: SharedLibrary)
        throws -> Int32
    {
        if let integer = value.integer ?? value.bool.map({ $0 ? 1 : 0 }) {
            let bind: @convention(c) (OpaquePointer?, Int32, Int) -> Int32 = try unsafe library.function(
                "sqlite3_bind_int64")
            return unsafe bind(query, index, integer)
        }
        if let number = value.double {
            let bind: @convention(c) (OpaquePointer?, Int32, Double) -> Int32 = try unsafe library.function(
                "sqlite3_bind_double")
            return unsafe bind(query, index, number)
        }
        // A parameter that is not bound is NULL.
        guard value != .null else { return 0 }
        let bind: @convention(c) (OpaquePointer?, Int32, Text, Int32, Int) -> Int32 = try unsafe library.function(
            "sqlite3_bind_text")
        // The last argument is SQLITE_TRANSIENT, which makes SQLite copy the text.
        return unsafe bind(query, index, value.text, -1, -1)
    }
}
