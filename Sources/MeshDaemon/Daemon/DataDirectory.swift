internal import Glibc
internal import MeshAPI
internal import MeshCore
internal import MeshTransport

/// The directory a node lives in: who it is, which mesh it belongs to, and what it must not forget.
///
/// | file             | holds                                                              | mode |
/// |------------------|--------------------------------------------------------------------|------|
/// | `lock`           | held by the running daemon                                         | 0600 |
/// | `format`         | the directory's format, so that an older program can refuse it     | 0600 |
/// | `node.key`       | X25519 secret key, 32 bytes                                        | 0600 |
/// | `boot`           | boot epoch, decimal; raised and fsynced before the first packet    | 0600 |
/// | `keyring`        | the mesh's keys and when each was changed                          | 0600 |
/// | `mesh.token`     | the mesh's id and keys, as a join token; follows `keyring`         | 0600 |
/// | `sealing.keys`   | what decrypts stored credentials, for keys that were removed       | 0600 |
/// | `admin.token`    | bearer token of the HTTP API                                       | 0600 |
/// | `members`        | who was in the mesh, for a restart without `--join`                | 0600 |
/// | `members.lent`   | those of them that ran with `--no-replicas`                        | 0600 |
/// | `time`           | a recent time of the mesh, in milliseconds since 1970              | 0600 |
/// | `time.hold`      | for how many more milliseconds nothing is deleted for its age      | 0600 |
/// | `founder`        | this node made its mesh, and its partitions are still to begin     | 0600 |
/// | `unusable`       | why no daemon may start here: a copy, or an unfinished restore     | 0600 |
/// | `addresses.json` | what was bound                                                     | 0644 |
/// | `purged`         | the last erasure of an end user that has left the disk             | 0600 |
/// | `running`        | exists until the daemon stops in order; a crash is written into it | 0600 |
/// | `crash`          | the last crash                                                     | 0600 |
/// | `api.sock`       | HTTP for the local user                                            | 0600 |
/// | `db/`            | RocksDB and its journal                                            | 0700 |
/// | `db.watermark`   | what the groups in it had made durable                             | 0600 |
/// | `workspaces/`    | unpacked workspaces, which are only a cache                        | 0700 |
package struct DataDirectory: Sendable {
    package let path: String

    package var database: String { self.path + "/db" }
    package var hasDatabase: Bool { unsafe access(self.database, F_OK) == 0 }
    package var apiSocket: String { self.path + "/api.sock" }

    private enum Name: String {
        case lock, boot, members, keyring, founder, time
        case lentMembers = "members.lent"
        case hold = "time.hold"
        case nodeKey = "node.key"
        case meshToken = "mesh.token"
    }

    /// Makes the directory if it is missing, and checks that this user can write there.
    package init(creating path: String) throws {
        self.path = path
        try makeDirectories(path)
        guard unsafe access(path, R_OK | W_OK | X_OK) == 0 else {
            throw fileFailure(
                "use the data directory", path, fix: "fix its ownership with chown, or choose another with --data")
        }
    }

    /// A directory that some daemon made; for commands that only read.
    package init(existing path: String) throws {
        self.path = path
        guard unsafe access(path, R_OK | X_OK) == 0 else {
            if errno == ENOENT {
                throw MeshError(
                    .notFound, "there is no data directory \(path)",
                    hint: "give the daemon's directory with --data, or create a mesh with 'meshnode start'")
            }
            throw fileFailure(
                "read the data directory", path, fix: "run as the daemon's user, or give its directory with --data")
        }
    }

    /// Held until the process ends. Taken before any socket is touched: two daemons with one identity would each be
    /// a clone of the other.
    package func lock() throws -> DirectoryLock {
        guard let lock = try DirectoryLock(taking: self.file(.lock)) else {
            throw MeshError(
                .conflict, "another daemon is running on \(self.path)",
                hint: "stop it, or give this daemon its own directory with --data")
        }
        return lock
    }

    // MARK: identity

    func nodeKey() throws -> SecretBytes? { try FileIO.readSecret(self.file(.nodeKey), limit: 64) }
    func save(nodeKey: SecretBytes) throws { try FileIO.replace(self.file(.nodeKey), with: nodeKey) }

    /// Raises the counter on disk, and only then says its value. A counter that is lost cannot begin again: the others
    /// would take the node for its own past.
    func raiseBootEpoch(mayBegin: Bool) throws -> UInt64 {
        let path = self.file(.boot)
        let bytes = try FileIO.read(path, limit: 64)
        let text =
            bytes.map { String(decoding: $0, as: UTF8.self).filter { !$0.isWhitespace } } ?? (mayBegin ? "0" : "")
        guard let last = UInt64(text), last < .max else {
            throw MeshError(
                .internalError, "\(path) \(bytes == nil ? "is missing" : "does not hold a boot epoch")",
                hint: """
                    restore it from a backup, or start over with an empty data directory: the node gets a new \
                    identity
                    """)
        }
        try FileIO.replace(path, with: Array("\(last + 1)\n".utf8))
        return last + 1
    }

    // MARK: the mesh

    package func meshToken() throws -> String? { try self.token(in: self.file(.meshToken)) }
    /// The text of a token's file, here or elsewhere; nil if there is none.
    func token(in path: String) throws -> String? { try Self.text(path, limit: 64 << 10) }
    func save(meshToken: String) throws {
        try FileIO.replace(self.file(.meshToken), with: Array((meshToken + "\n").utf8))
    }

    func keyring() throws -> SecretBytes? { try FileIO.readSecret(self.file(.keyring), limit: 64 << 10) }
    func save(keyring: [UInt8]) throws { try FileIO.replace(self.file(.keyring), with: keyring) }

    /// Made on first use.
    func adminToken(random: () -> String) throws -> String {
        let path = self.path + "/admin.token"
        if let text = try Self.text(path, limit: 4096), !text.isEmpty { return text }
        let token = random()
        try FileIO.replace(path, with: Array((token + "\n").utf8))
        return token
    }

    func rememberedMembers() throws -> [UInt8]? { try FileIO.read(self.file(.members), limit: 16 << 20) }
    func remember(members: [UInt8]) throws { try FileIO.replace(self.file(.members), with: members) }

    /// The ids of the remembered members that ran with `--no-replicas`. The layout of `members` has no tags.
    var lentMembers: Set<String> {
        let text = try? Self.text(self.file(.lentMembers), limit: 16 << 20)
        return Set((text ?? "").split(separator: "\n").map(String.init))
    }

    func remember(lentMembers ids: Set<String>) throws {
        guard ids != self.lentMembers else { return }
        try FileIO.replace(self.file(.lentMembers), with: Array(ids.sorted().joined(separator: "\n").utf8))
    }

    /// Nil if the file is missing or damaged.
    var savedTime: Int64? { self.milliseconds(in: .time) }
    var savedHold: Int64? { self.milliseconds(in: .hold) }

    private func milliseconds(in name: Name) -> Int64? {
        (try? Self.text(self.file(name), limit: 64)).flatMap { Int64($0) }.flatMap { 0..<1 << 48 ~= $0 ? $0 : nil }
    }

    func save(hold: Int64) throws {
        if hold != self.savedHold { try FileIO.replace(self.file(.hold), with: Array("\(hold)\n".utf8)) }
    }

    func save(time: Int64) throws { try FileIO.replace(self.file(.time), with: Array("\(time)\n".utf8)) }

    /// This node made its mesh, and the partitions of the mesh are still to begin. Not to be told from what else the directory
    /// holds: who lost its database must not begin them a second time.
    var isFounder: Bool { unsafe access(self.file(.founder), F_OK) == 0 }
    func beFounder() throws { try FileIO.replace(self.file(.founder), with: []) }
    func forgetFounding() throws {
        guard unsafe unlink(self.file(.founder)) == 0 || errno == ENOENT else {
            throw fileFailure("remove", self.file(.founder))
        }
    }

    func save(addresses json: [UInt8]) throws {
        try FileIO.replace(self.path + "/addresses.json", with: json, mode: 0o644)
    }

    /// What is bound now is not yet known; what was bound once must not be read as if it were.
    func forgetAddresses() throws {
        for stale in [self.path + "/addresses.json", self.apiSocket] where unsafe unlink(stale) != 0 && errno != ENOENT
        {
            throw fileFailure("remove", stale)
        }
    }

    private func file(_ name: Name) -> String { self.path + "/" + name.rawValue }

    private static func text(_ path: String, limit: Int) throws -> String? {
        guard let bytes = try FileIO.read(path, limit: limit) else { return nil }
        do { return try TextEncoding.decode(bytes).split(whereSeparator: \.isWhitespace).joined() } catch {
            throw MeshError(error.code, "\(path): \(error.message)", hint: error.hint)
        }
    }
}

/// `mkdir -p`, with mode 0700 for what is new.
private func makeDirectories(_ path: String) throws {
    var current = path.hasPrefix("/") ? "" : "."
    for part in path.split(separator: "/") {
        current += "/" + part
        if unsafe mkdir(current, 0o700) == 0 {
            // What hangs on a directory must not be lost with it in a power cut.
            try FileIO.syncDirectory(of: current)
        } else if errno != EEXIST {
            throw fileFailure(
                "create the data directory", current,
                fix: "choose another with --data, or create it as root and chown it")
        }
    }
    var status = stat()
    guard unsafe stat(path, &status) == 0, status.st_mode & S_IFMT == S_IFDIR else {
        throw MeshError(
            .invalidArgument, "\(path) is not a directory", hint: "choose another data directory with --data")
    }
}
