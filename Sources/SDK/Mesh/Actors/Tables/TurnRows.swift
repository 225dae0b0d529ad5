internal import MeshAPI
internal import MeshActors
internal import Synchronization

/// The rows that one turn has written, and its way to the stored ones.
final class TurnRows: Sendable {
    /// A row as the turn has read it, with the keys that this code does not know.
    struct Source: Sendable {
        var value: ExactJSON
        /// Nil unless a newer version has stored it.
        var newerVersion: String?
    }

    let path: String
    /// That of the actor's code, or an empty text.
    let version: String
    let newerVersions: NewerVersions
    let lifetime = TurnLifetime()
    let link: ActivationLink
    private let message: String
    /// By table, and by the JSON of the key, since `String` takes two spellings of `é` for one.
    private let pending = Mutex<[String: [[UInt8]: ExactJSON]]>([:])
    private let origins = Mutex<[String: [[UInt8]: Source]]>([:])
    private let moves = Mutex<[String: [Int: RowMoves]]>([:])

    init(path: String, message: String, version: String, newerVersions: NewerVersions, link: ActivationLink) {
        self.path = path
        self.message = message
        self.version = version
        self.newerVersions = newerVersions
        self.link = link
    }

    /// The `rows` of the turn's answer.
    var writes: [ExactJSON] { self.pending.withLock { $0.values.flatMap(\.values) } }

    func writes(in table: String) -> [ExactJSON] { self.pending.withLock { Array(($0[table] ?? [:]).values) } }

    func written(_ key: ExactJSON, in table: String) -> ExactJSON? {
        self.pending.withLock { $0[table]?[JSON.encode(key)] }
    }

    func origin(of key: ExactJSON, in table: String) -> Source? {
        self.origins.withLock { $0[table]?[JSON.encode(key)] }
    }

    func setOrigin(_ origin: Source?, of key: ExactJSON, in table: String) {
        self.origins.withLock { $0[table, default: [:]][JSON.encode(key)] = origin }
    }

    /// The rows that may be moves of this value. They are indexed, since a turn may move thousands of rows.
    func withMoves<Result: Sendable>(
        of value: ExactJSON, in table: String, _ body: (inout RowMoves) throws -> Result
    ) rethrows -> Result {
        let identity = (RowMoves.id(of: value) ?? value).fingerprint
        return try self.moves.withLock { try body(&$0[table, default: [:]][identity, default: RowMoves()]) }
    }

    /// Nil deletes the row.
    func write(_ key: ExactJSON, _ value: ExactJSON?, in table: String) {
        var row: Frame = ["table": .string(table), "key": key]
        if let value {
            row["value"] = value
            let version = self.origin(of: key, in: table)?.newerVersion ?? self.version
            if !version.isEmpty { row["version"] = .string(version) }
        } else {
            row["delete"] = true
            self.setOrigin(nil, of: key, in: table)
        }
        self.pending.withLock { $0[table, default: [:]][JSON.encode(key)] = .object(row) }
    }

    func read(_ request: Frame) async throws -> ActivationLink.Answer {
        try self.lifetime.check(at: self.path)
        return try await self.link.read(request, for: self.message)
    }
}
