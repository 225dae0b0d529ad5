internal import MeshAPI

/// A session's copy as rows of two tables of PostgreSQL or SQLite.
struct SQLCopy: Sendable {
    private struct Table {
        let name: String
        let columns: [String]
        let rows: [JSONValue]
    }

    private static let rowsPerInsert = 100
    private static let rowsPerRead = 500
    private static let jsonColumns = ["tool_calls", "tools"]
    private static let longColumns = ["content", "input", "output"]

    private let tables: [Table]
    /// The agent, the owner and the session.
    private let key: [JSONValue]
    private let isPostgres: Bool

    init(_ copy: SessionCopy, prefix: String, isPostgres: Bool) {
        self.tables = [
            Table(name: prefix + "_messages", columns: SessionCopy.messageColumns, rows: copy.messages),
            Table(name: prefix + "_episodes", columns: SessionCopy.episodeColumns, rows: copy.episodes),
        ]
        self.key = [copy.agent, copy.owner, copy.session].map { Self.storable(.string($0)) }
        self.isPostgres = isPostgres
    }

    func create(_ execute: SQLExecutor) throws {
        for table in self.tables {
            let columns = (["agent", "owner", "session"] + table.columns).map { "\"\($0)\" \(self.type(of: $0))" }
            let text =
                "CREATE TABLE IF NOT EXISTS \"\(table.name)\" (\(columns.joined(separator: ", ")), "
                + "PRIMARY KEY (agent, owner, session, \"position\"))"
            _ = try execute(SQLStatement(text), 1)
        }
    }

    /// Unless it `compares`, it replaces all rows.
    func update(_ execute: SQLExecutor, compares: Bool = true) throws {
        for table in self.tables {
            let kept = compares ? try self.keptCount(in: table, execute) : 0
            let rest = kept == 0 ? "" : " AND \"position\" >= \(kept)"
            _ = try execute(SQLStatement("DELETE \(self.rowsOfSession(in: table))\(rest)", self.key), 1)
            for start in stride(from: kept, to: table.rows.count, by: Self.rowsPerInsert) {
                _ = try execute(self.insertion(of: table.rows[start...].prefix(Self.rowsPerInsert), into: table), 1)
            }
        }
    }

    private var mark: String { self.isPostgres ? "$" : "?" }

    private func type(of column: String) -> String {
        if self.isPostgres, column == "time" { return "timestamptz" }
        if self.isPostgres, Self.jsonColumns.contains(column) { return "jsonb" }
        return column == "position" ? "integer" : "text"
    }

    private func rowsOfSession(in table: Table) -> String {
        "FROM \"\(table.name)\" WHERE agent = \(self.mark)1 AND owner = \(self.mark)2 AND session = \(self.mark)3"
    }

    private func insertion(of rows: ArraySlice<JSONValue>, into table: Table) -> SQLStatement {
        var parameters = self.key
        var tuples = [String]()
        for row in rows {
            let numbers = [1, 2, 3] + table.columns.indices.map { parameters.count + 1 + $0 }
            tuples.append("(" + numbers.map { "\(self.mark)\($0)" }.joined(separator: ", ") + ")")
            parameters += table.columns.map { Self.storable(row[$0] ?? .null) }
        }
        let names = table.columns.map { "\"\($0)\"" }.joined(separator: ", ")
        return SQLStatement(
            "INSERT INTO \"\(table.name)\" (agent, owner, session, \(names)) VALUES \(tuples.joined(separator: ", "))",
            parameters)
    }

    /// A text in SQL cannot hold NUL.
    private static func storable(_ value: JSONValue) -> JSONValue {
        if let text = value.string, text.utf8.contains(0) { return .string(text.replacing("\0", with: "\u{FFFD}")) }
        return value.array.map { .array($0.map(self.storable)) }
            ?? value.object.map { .object($0.mapValues(self.storable)) } ?? value
    }

    // MARK: Comparing

    /// How many rows at the start the table has already.
    private func keptCount(in table: Table, _ execute: SQLExecutor) throws -> Int {
        let selection = table.columns.map(self.expression).joined(separator: ", ")
        var kept = 0
        while kept < table.rows.count {
            let text =
                "SELECT \(selection) \(self.rowsOfSession(in: table)) AND \"position\" >= \(kept) "
                + "ORDER BY \"position\" LIMIT \(Self.rowsPerRead)"
            let page = try execute(SQLStatement(text, self.key), Self.rowsPerRead)
            for (stored, row) in zip(page.rows, table.rows[kept...]) {
                guard stored == table.columns.map({ self.expected(row[$0] ?? .null, in: $0) }) else { return kept }
                kept += 1
            }
            let mayHaveMore = page.isTruncated || page.rows.count == Self.rowsPerRead
            guard mayHaveMore, !page.rows.isEmpty else { break }
        }
        return kept
    }

    /// What is read of a column. A message never changes under its run and its time, so a server need not send it whole.
    private func expression(for column: String) -> String {
        guard self.isPostgres else { return "\"\(column)\"" }
        if column == "time" { return #"to_char("time" AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"')"# }
        if Self.jsonColumns.contains(column) { return "\"\(column)\" IS NULL" }
        return Self.longColumns.contains(column) ? "octet_length(\"\(column)\")" : "\"\(column)\""
    }

    /// The value of the column's `expression` in a row that is right.
    private func expected(_ given: JSONValue, in column: String) -> JSONValue {
        let isJSON = Self.jsonColumns.contains(column)
        if self.isPostgres, isJSON { return .bool(given == .null) }
        let value = Self.storable(given)
        if self.isPostgres, Self.longColumns.contains(column) { return .integer(value.text.utf8.count) }
        return isJSON && value != .null ? .string(value.text) : value
    }
}
