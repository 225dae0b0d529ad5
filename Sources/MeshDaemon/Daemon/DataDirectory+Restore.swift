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
                ? "repeat the restore, or empty the directory to start without the backup"
                : "keep it until the mesh is known to have its data; start on a new directory with --join and a "
                    + "token, or restore a backup")
    }

    /// Makes this empty directory the first node of the mesh that a backup holds.
    ///
    /// The mesh gets new keys and a new `MeshID`, so it never exchanges a packet with the original, or with another
    /// restore of the same backup.
    package func restore(
        from file: String, keys: String?, paused: Bool, acceptsLoss: Bool
    ) async throws -> (report: BackupReport, input: BackupInput) {
        let lock = try self.lock()
        defer { withExtendedLifetime(lock) {} }
        // Both tokens show that a daemon has served here despite the mark. The Helm chart writes only the admin's.
        let hasServed =
            try FileManager.default.fileExists(atPath: self.path + "/admin.token") && self.meshToken() != nil
        let isRetry = try !hasServed && FileIO.read(self.unusable, limit: 4096) == Array(Self.unfinishedRestore.utf8)
        let isEmpty = try self.nodeKey() == nil && self.meshToken() == nil && !self.hasDatabase
        guard isEmpty || isRetry else {
            throw MeshError(
                .conflict, "\(self.path) already holds a node",
                hint: "restore into an empty directory, given with --data")
        }
        // Before the backup is opened. If that fails, the next start must not found an empty mesh here.
        if !isRetry { try self.markUnusable(because: Self.unfinishedRestore) }
        var scan = BackupScan()
        let input = try BackupInput(file)
        let backup = try input.file()
        let kept = try KeptKeys(at: keys, of: backup.cluster)

        for leftover in [self.database, self.database + ".watermark"]
        where isRetry && FileManager.default.fileExists(atPath: leftover) {
            try FileManager.default.removeItem(atPath: leftover)
        }
        let identity = NodeIdentity.generate()
        try self.save(nodeKey: identity.secret)
        let storage = try RocksStorage(directory: self.database, node: identity.id, reserve: self.reserve)
        do {
            defer { storage.close() }
            try await backup.install(on: identity.id, in: storage, paused: paused, showing: &scan)
        }
        // The directory is still marked, so no node starts on it, and the restore can be repeated.
        let report = scan.report(of: backup, with: kept)
        if !acceptsLoss {
            try report.requireNoLoss(hint: "repeat it with the mesh's newest keys in --keys, or with --accept-loss")
        }
        try self.record(.current)
        _ = try self.raiseBootEpoch(mayBegin: true)
        try self.remember(members: MembersFile.encode([]))
        try self.retire(kept.all, besides: [])
        try self.save(.generate(), of: MeshID(cluster: backup.cluster, restore: .random(in: 1 ... .max)))
        guard unsafe unlink(self.unusable) == 0 else { throw fileFailure("remove", self.unusable) }
        try FileIO.syncDirectory(of: self.unusable)
        return (report, input)
    }
}
