internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshCore
internal import MeshRuntime
internal import MeshStorage
internal import MeshTransport

// Directories that must not be started, and directories that are made from a backup.
extension DataDirectory {
    /// Holds the reason why no daemon may start here.
    private var unusable: String { self.path + "/unusable" }

    private static let unfinishedRestore = "a restore into it did not finish"

    /// Why no daemon may start here; nil if one may.
    func refusal() throws -> MeshError? {
        try FileIO.read(self.unusable, limit: 4096).map { self.refusal(String(decoding: $0, as: UTF8.self)) }
    }

    func requireUsable() throws { if let refusal = try self.refusal() { throw refusal } }

    /// Returns the error that every later start gets too.
    @discardableResult
    func markUnusable(because reason: String) throws -> MeshError {
        try FileIO.replace(self.unusable, with: Array(reason.utf8))
        return self.refusal(reason)
    }

    private func refusal(_ reason: String) -> MeshError {
        MeshError(
            .conflict, "the data directory \(self.path) cannot be used: \(reason)",
            hint: reason == Self.unfinishedRestore
                ? "repeat the restore" : "empty it, then join the mesh with --join and a token, or restore a backup")
    }

    /// Makes this empty directory the first node of the mesh that a backup file holds. Returns when that was taken.
    ///
    /// The mesh keeps its id, because the id seeds the hash of actor paths. It gets new keys, so it never exchanges a
    /// packet with the original.
    package func restore(from file: String) async throws -> String {
        let lock = try self.lock()
        defer { withExtendedLifetime(lock) {} }
        // A daemon of the first release would ignore the mark, and leave its admin token.
        let isRetry =
            try FileIO.read(self.unusable, limit: 4096) == Array(Self.unfinishedRestore.utf8)
            && !FileManager.default.fileExists(atPath: self.path + "/admin.token")
        let isEmpty = try self.nodeKey() == nil && self.meshToken() == nil && !self.hasDatabase
        guard isEmpty || isRetry else {
            throw MeshError(
                .conflict, "\(self.path) already holds a node",
                hint: "restore into an empty directory, given with --data")
        }
        let descriptor = unsafe open(file, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw fileFailure("read", file) }
        defer { close(descriptor) }
        let backup = try BackupFile(name: file) { try Self.read($0, from: descriptor, path: file) }

        try self.markUnusable(because: Self.unfinishedRestore)
        for leftover in [self.database, self.database + ".watermark"]
        where isRetry && FileManager.default.fileExists(atPath: leftover) {
            try FileManager.default.removeItem(atPath: leftover)
        }
        let identity = NodeIdentity.generate()
        try self.save(nodeKey: identity.secret)
        let storage = try RocksStorage(directory: self.database, node: identity.id)
        do {
            defer { storage.close() }
            try await backup.install(on: identity.id, in: storage)
        }
        try self.record(.thirdRunFormat)
        _ = try self.raiseBootEpoch(mayBegin: true)
        try self.remember(members: MembersFile.encode([]))
        try self.save(.generate(), of: backup.cluster)
        guard unsafe unlink(self.unusable) == 0 else { throw fileFailure("remove", self.unusable) }
        try FileIO.syncDirectory(of: self.unusable)
        return wallTime(backup.takenAt)
    }

    /// Fewer bytes only at the end of the file.
    private static func read(_ count: Int, from descriptor: Int32, path: String) throws -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        var offset = 0
        while offset < count {
            let got = unsafe bytes[offset...].withUnsafeMutableBytes {
                unsafe Glibc.read(descriptor, $0.baseAddress, $0.count)
            }
            if got == 0 { break }
            guard got > 0 || errno == EINTR else { throw fileFailure("read", path) }
            offset += max(got, 0)
        }
        bytes.removeLast(count - offset)
        return bytes
    }
}

extension FileIO {
    /// Writes a file of any size, which appears under its name only once it is complete and durable.
    package static func create(_ path: String, _ produce: (_ write: ([UInt8]) throws -> Void) async throws -> Void)
        async throws
    {
        // The rename would replace a device or a link, such as /dev/null or /dev/stdout.
        var status = stat()
        let exists = unsafe lstat(path, &status) == 0
        guard path != "-", !exists || status.st_mode & S_IFMT == S_IFREG else {
            throw MeshError(
                .invalidArgument, "cannot write \(path): it is not a regular file", hint: "give the name of a new file")
        }
        let temporary = path + ".partial"
        let descriptor = unsafe open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw fileFailure("write", temporary) }
        defer { close(descriptor) }
        do {
            try await produce { try self.writeAll($0, to: descriptor, path: temporary) }
            guard fsync(descriptor) == 0 else { throw fileFailure("sync", temporary) }
            guard unsafe rename(temporary, path) == 0 else { throw fileFailure("replace", path) }
        } catch {
            _ = unsafe unlink(temporary)
            throw error
        }
        try self.syncDirectory(of: path)
    }
}
