internal import MeshAPI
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

/// An agent's `memory.copy_to`: a database in which other programs read its sessions. No run depends on it.
struct CopyStore: Sendable, Decodable {
    private enum Backend: Sendable {
        case postgres(PostgresDatabase)
        case sqlite(SQLiteCopyFile)
        case redis(RedisServer)
    }

    private static let timeout = Duration.seconds(30)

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
            self.backend = .sqlite(SQLiteCopyFile(path: path))
            self.node = node
        }
    }

    /// Keeps the rows up to the first that differs, and replaces the rest in one transaction.
    ///
    /// The store itself says what it has, so a store that has lost rows gets them again.
    func update(to copy: SessionCopy) async throws {
        switch self.backend {
        case .postgres(let database):
            try await self.update(SQLCopy(copy, prefix: self.prefix, isPostgres: true), in: database)
        case .sqlite(let file):
            let tables = SQLCopy(copy, prefix: self.prefix, isPostgres: false)
            try await file.write(erases: copy.messages.isEmpty) { execute in
                try tables.create(execute)
                try tables.update(execute)
            }
        case .redis(let server):
            let lists = RedisCopy(copy, prefix: self.prefix)
            try await server.withConnection(timeout: Self.timeout) { try await lists.update(&$0) }
        }
    }

    private func update(_ tables: SQLCopy, in database: PostgresDatabase) async throws {
        func write(_ body: @escaping @Sendable (SQLExecutor) throws -> Void) async throws {
            try await database.transaction(readOnly: false, timeout: Self.timeout, body)
        }
        do { try await write { try tables.update($0) } } catch let error as AgentError {
            switch error.details?["sqlstate"]?.string {
            // There are no tables yet.
            case "42P01":
                try await write { execute in
                    // IF NOT EXISTS alone fails when two writers create a table at once.
                    _ = try execute(SQLStatement("SELECT pg_advisory_xact_lock(hashtext('meshnode'))"), 1)
                    try tables.create(execute)
                    try tables.update(execute)
                }
            // The role may write the rows without being allowed to read them.
            case "42501": try await write { try tables.update($0, compares: false) }
            default: throw error
            }
        }
    }
}
