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

    /// A row that the turn has read and deleted, and whose value it may put under another key.
    struct Removed: Sendable {
        var key: ExactJSON
        var source: Source
        var hasUnknownKeys: Bool
        var id: ExactJSON?
        /// That of the value without its unknown keys.
        var fingerprint: Int

        /// A struct has no identity, so it is recognized like an element of an array: by its `id`, or by its contents.
        func isOrigin(of value: ExactJSON, fingerprint: @autoclosure () -> Int) -> Bool {
            if let id = self.id, id != .null { return id.isIdentical(to: value["id"]) }
            return self.fingerprint == fingerprint()
        }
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
    /// By table. A row leaves the list when its value is put.
    let removed = Mutex<[String: [Removed]]>([:])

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
