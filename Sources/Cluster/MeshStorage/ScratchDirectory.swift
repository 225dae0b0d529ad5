internal import Glibc
internal import MeshCore

/// A directory with the table files of a database under second names: what is opened there may be written to, and the database
/// stays as it is. Removed when nobody needs it any more.
final class ScratchDirectory: Sendable {
    let path: String

    init(of database: String) throws(StorageError) {
        self.path = database + ".inspected"
        try Self.remove(self.path)
        try makeDirectory(self.path)
        for name in try fileNames(in: database) {
            let old = "\(database)/\(name)"
            let new = "\(self.path)/\(name)"
            if name.hasSuffix(".sst") {
                // Table files never change.
                guard unsafe link(old, new) == 0 else {
                    throw fileError(
                        .unreadable, "link \(old) to \(new)", fix: "run this as the user that owns the node")
                }
            } else if name == "CURRENT" || name.hasPrefix("MANIFEST-"),
                let bytes = try SmallFile.read(old, atMost: .max)
            {
                try SmallFile.replace(new, with: bytes)
            }
        }
    }

    /// What is left of one whose process was killed.
    static func removeRemains(of database: String) throws(StorageError) { try self.remove(database + ".inspected") }

    deinit { try? Self.remove(self.path) }

    private static func remove(_ path: String) throws(StorageError) {
        for name in try fileNames(in: path) { unsafe unlink("\(path)/\(name)") }
        guard unsafe rmdir(path) == 0 || errno == ENOENT else {
            throw fileError(.unreadable, "remove \(path)", fix: "remove it yourself")
        }
    }
}
