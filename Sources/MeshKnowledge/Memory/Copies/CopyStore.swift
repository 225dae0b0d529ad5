internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshRuns

/// All that a store has of one session. It is empty once the session is deleted.
struct SessionCopy: Sendable {
    /// The columns of a message and of an episode, after those that name the session.
    static let messageColumns = [
        "position", "id", "run", "end_user", "time", "role", "content", "tool_calls", "tool_call_id", "tool_name",
    ]
    static let episodeColumns = ["position", "run", "end_user", "time", "type", "input", "output", "tools"]

    var agent: String
    /// Empty for the admin token.
    var owner: String
    var session: String
    var messages: [JSONValue] = []
    var episodes: [JSONValue] = []
}

/// An agent's `memory.copy_to`: a database in which other programs read its sessions. The mesh never reads it.
struct CopyStore: Sendable, Decodable {
    private enum Backend: Sendable {
        case postgres(PostgresDatabase)
        case sqlite(SQLiteDatabase)
        case redis(RedisServer)
    }

    private static let timeout = Duration.seconds(30)
    private static let rowsPerStatement = 100

    private let backend: Backend
    /// Begins the names of its tables or keys. It has only letters, digits and `_`.
    private let prefix: String
    /// A file is on one node.
    private(set) var node: String?

    init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        self.prefix = try fields.optional("prefix") ?? "meshnode"
        guard self.prefix.isIdentifier(bytesMax: 48, punctuation: "_") else {
            throw fields.error("prefix", "is not a valid name", hint: "use up to 48 letters, digits and '_'")
        }
        switch try fields.requiredChoice("backend", among: ["postgres", "redis", "sqlite"]) {
        case "postgres": self.backend = .postgres(try PostgresDatabase(fields, urlField: "dsn"))
        case "redis": self.backend = .redis(try RedisServer(fields))
        default:
            let (path, node): (String, String?) = (try fields.required("path"), try fields.optional("node"))
            guard path.hasPrefix("/"), !path.utf8.contains(0) else {
                throw fields.error("path", "must be an absolute path")
            }
            guard let node, node.isIdentifier(bytesMax: 255, punctuation: "._-") else {
                throw fields.error(
                    "node", "must name the node that has the file", hint: "'meshnode members' lists the names")
            }
            self.backend = .sqlite(SQLiteDatabase(path: path))
            self.node = node
        }
    }

    /// In one transaction, so that a reader never sees a part.
    func replace(_ copy: SessionCopy) async throws {
        switch self.backend {
        case .postgres(let database):
            // IF NOT EXISTS alone fails when two writers create a table at once.
            let lock = SQLStatement("SELECT pg_advisory_xact_lock(hashtext('meshnode'))")
            let changes = self.changes(for: copy, isPostgres: true)
            do { _ = try await database.run(changes, readOnly: false, rowsMax: 1, timeout: Self.timeout) } catch let
                error
                as AgentError where error.details?["sqlstate"] == "42P01"
            {
                _ = try await database.run(
                    [lock] + self.creations(isPostgres: true) + changes, readOnly: false, rowsMax: 1,
                    timeout: Self.timeout)
            }
        case .sqlite(let database):
            try await database.write(self.creations(isPostgres: false) + self.changes(for: copy, isPostgres: false))
        case .redis(let server): try await server.transaction(self.commands(for: copy), timeout: Self.timeout)
        }
    }

    // MARK: SQL

    private var tables: [(name: String, columns: [String], rows: KeyPath<SessionCopy, [JSONValue]>)] {
        [
            (self.prefix + "_messages", SessionCopy.messageColumns, \.messages),
            (self.prefix + "_episodes", SessionCopy.episodeColumns, \.episodes),
        ]
    }

    private static func type(of column: String, isPostgres: Bool) -> String {
        let special = isPostgres ? ["time": "timestamptz", "tool_calls": "jsonb", "tools": "jsonb"] : [:]
        return column == "position" ? "integer" : special[column] ?? "text"
    }

    private func creations(isPostgres: Bool) -> [SQLStatement] {
        self.tables.map { table in
            let columns = (["agent", "owner", "session"] + table.columns).map {
                "\"\($0)\" \(Self.type(of: $0, isPostgres: isPostgres))"
            }
            return SQLStatement(
                "CREATE TABLE IF NOT EXISTS \"\(table.name)\" (\(columns.joined(separator: ", ")), "
                    + "PRIMARY KEY (agent, owner, session, \"position\"))")
        }
    }

    private func changes(for copy: SessionCopy, isPostgres: Bool) -> [SQLStatement] {
        let key = [copy.agent, copy.owner, copy.session].map { Self.storable(.string($0)) }
        let mark = isPostgres ? "$" : "?"
        return self.tables.flatMap { table -> [SQLStatement] in
            let removal =
                "DELETE FROM \"\(table.name)\" WHERE agent = \(mark)1 AND owner = \(mark)2 AND session = \(mark)3"
            let rows = copy[keyPath: table.rows]
            let names = table.columns.map { "\"\($0)\"" }.joined(separator: ", ")
            let insertions = stride(from: 0, to: rows.count, by: Self.rowsPerStatement).map { start in
                var parameters = key
                var tuples = [String]()
                for row in rows[start...].prefix(Self.rowsPerStatement) {
                    let numbers = [1, 2, 3] + table.columns.indices.map { parameters.count + 1 + $0 }
                    tuples.append("(" + numbers.map { "\(mark)\($0)" }.joined(separator: ", ") + ")")
                    parameters += table.columns.map { Self.storable(row[$0] ?? .null) }
                }
                return SQLStatement(
                    "INSERT INTO \"\(table.name)\" (agent, owner, session, \(names)) VALUES \(tuples.joined(separator: ", "))",
                    parameters)
            }
            return [SQLStatement(removal, key)] + insertions
        }
    }

    /// A text in SQL cannot hold NUL.
    private static func storable(_ value: JSONValue) -> JSONValue {
        if let text = value.string, text.utf8.contains(0) { return .string(text.replacing("\0", with: "\u{FFFD}")) }
        return value.array.map { .array($0.map(self.storable)) }
            ?? value.object.map { .object($0.mapValues(self.storable)) } ?? value
    }

    // MARK: Redis

    private func commands(for copy: SessionCopy) -> [[String]] {
        // An owner may have colons. The session comes last, so it needs no escapes.
        let owner = copy.owner.replacing("%", with: "%25").replacing(":", with: "%3A")
        return [("messages", copy.messages), ("episodes", copy.episodes)].flatMap { kind, rows -> [[String]] in
            let key = [self.prefix, kind, copy.agent, owner, copy.session].joined(separator: ":")
            return [["DEL", key]] + (rows.isEmpty ? [] : [["RPUSH", key] + rows.map(\.json)])
        }
    }
}
