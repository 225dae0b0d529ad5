internal import Glibc
internal import MeshAPI
internal import MeshServices

/// A connection through libpq, for one thread. It owns its handle, and frees each result before it reads the next.
@safe final class PostgresConnection {
    private typealias Text = UnsafePointer<CChar>
    private typealias Status = @convention(c) (OpaquePointer) -> Int32

    private let library: SharedLibrary
    private let handle: OpaquePointer
    private let finish: @convention(c) (OpaquePointer) -> Void
    private let work: BlockingWork

    init(_ settings: [(keyword: String, value: String)], work: BlockingWork) throws {
        let library = try SharedLibrary("libpq.so.5", package: "libpq5")
        let connect: @convention(c) (UnsafePointer<Text?>, UnsafePointer<Text?>, Int32) -> OpaquePointer? =
            try unsafe library.function("PQconnectdbParams")
        unsafe self.finish = try library.function("PQfinish")
        let keywords = CStrings(settings.map(\.keyword))
        let values = CStrings(settings.map(\.value))
        defer { withExtendedLifetime((keywords, values)) {} }
        guard let handle = unsafe connect(keywords.pointers, values.pointers, 1) else {
            throw AgentError(.databaseFailed, "libpq has no memory for a connection")
        }
        unsafe self.handle = handle
        self.library = library
        self.work = work
        guard try self.call("PQstatus") == 0 else { throw try self.failure() }
        let setNonblocking: @convention(c) (OpaquePointer, Int32) -> Int32 = try unsafe library.function(
            "PQsetnonblocking")
        _ = unsafe setNonblocking(handle, 1)
    }

    deinit { unsafe self.finish(self.handle) }

    /// With `stopsEarly` it leaves rows beyond the limit unread, after which the connection takes no more statements.
    func execute(_ statement: SQLStatement, rowsMax: Int, stopsEarly: Bool) throws -> SQLResult {
        let send:
            @convention(c) (OpaquePointer, Text, Int32, Text?, UnsafePointer<Text?>, Text?, Text?, Int32) -> Int32 =
                try unsafe self.library.function("PQsendQueryParams")
        let next: @convention(c) (OpaquePointer) -> OpaquePointer? = try unsafe self.library.function("PQgetResult")
        let clear: @convention(c) (OpaquePointer) -> Void = try unsafe self.library.function("PQclear")
        let values = CStrings(statement.parameters.map { $0 == .null ? nil : $0.plainText })
        defer { withExtendedLifetime(values) {} }
        let count = Int32(clamping: statement.parameters.count)
        guard unsafe send(self.handle, statement.text, count, nil, values.pointers, nil, nil, 0) == 1 else {
            throw try self.failure()
        }
        _ = try self.call("PQsetSingleRowMode")
        var result = SQLResult()
        while !(stopsEarly && result.isTruncated) {
            try self.waitForResult()
            guard let part = unsafe next(self.handle) else { break }
            defer { unsafe clear(part) }
            try unsafe self.read(part, into: &result, rowsMax: rowsMax)
        }
        return result
    }

    private func waitForResult() throws {
        while true {
            guard !self.work.shouldStop else { throw CancellationError() }
            guard try self.call("PQisBusy") == 1 else { return }
            let isSending = try self.call("PQflush") == 1
            var socket = pollfd(
                fd: try self.call("PQsocket"), events: Int16(POLLIN | (isSending ? POLLOUT : 0)), revents: 0)
            _ = unsafe poll(&socket, 1, 100)
            guard try self.call("PQconsumeInput") == 1 else { throw try self.failure() }
        }
    }

    private func read(_ part: OpaquePointer, into result: inout SQLResult, rowsMax: Int) throws {
        typealias Field = @convention(c) (OpaquePointer, Int32) -> Text?
        let status: Status = try unsafe self.library.function("PQresultStatus")
        // PGRES_COMMAND_OK, PGRES_TUPLES_OK and PGRES_SINGLE_TUPLE.
        let kind = unsafe status(part)
        guard [1, 2, 9].contains(kind) else {
            let field: Field = try unsafe self.library.function("PQresultErrorField")
            let message = unsafe Self.string(field(part, Int32(UInt8(ascii: "M")))) ?? "the statement is not supported"
            let state = unsafe Self.string(field(part, Int32(UInt8(ascii: "C")))) ?? ""
            throw AgentError(.databaseFailed, "PostgreSQL: \(message)", details: ["sqlstate": .string(state)])
        }
        let count: Status = try unsafe self.library.function("PQnfields")
        let name: Field = try unsafe self.library.function("PQfname")
        let type: @convention(c) (OpaquePointer, Int32) -> UInt32 = try unsafe self.library.function("PQftype")
        let isNull: @convention(c) (OpaquePointer, Int32, Int32) -> Int32 = try unsafe self.library.function(
            "PQgetisnull")
        let value: @convention(c) (OpaquePointer, Int32, Int32) -> Text? = try unsafe self.library.function(
            "PQgetvalue")
        let columns = unsafe 0..<count(part)
        result.columns = columns.map { unsafe Self.string(name(part, $0)) ?? "" }
        guard kind == 9 else { return }
        let row = columns.map { column -> JSONValue in
            guard unsafe isNull(part, 0, column) == 0, let text = unsafe Self.string(value(part, 0, column)) else {
                return .null
            }
            switch unsafe type(part, column) {
            case 16: return .bool(text == "t")
            // Integers, floats, json and jsonb.
            case 20, 21, 23, 700, 701, 114, 3_802: return (try? JSON.decode(from: text.utf8)) ?? .string(text)
            default: return .string(text)
            }
        }
        result.add(row, rowsMax: rowsMax)
    }

    private func call(_ name: String) throws -> Int32 {
        let function: Status = try unsafe self.library.function(name)
        return unsafe function(self.handle)
    }

    private func failure() throws -> AgentError {
        let message: @convention(c) (OpaquePointer) -> Text? = try unsafe self.library.function("PQerrorMessage")
        let line = unsafe Self.string(message(self.handle))?.split(separator: "\n").first ?? "the connection failed"
        // A message about the URL itself may quote its password.
        let shown = line.hasPrefix("connection") || line.hasPrefix("could not") || line.hasPrefix("server")
        return AgentError(
            .databaseFailed, "PostgreSQL: \(shown ? line : "the connection failed or its settings are invalid")",
            hint: "check the connection's settings, and that the server runs")
    }

    private static func string(_ text: Text?) -> String? {
        guard let text = unsafe text else { return nil }
        return unsafe String(cString: text)
    }
}

/// Copies of strings for C, followed by a null pointer. They live as long as this object.
@safe private final class CStrings {
    let pointers: [UnsafePointer<CChar>?]

    init(_ texts: [String?]) {
        unsafe self.pointers = (texts + [nil]).map { text in
            guard let text else { return nil }
            return unsafe UnsafePointer(strdup(text))
        }
    }

    deinit {
        for index in unsafe self.pointers.indices { unsafe free(UnsafeMutablePointer(mutating: self.pointers[index])) }
    }
}
