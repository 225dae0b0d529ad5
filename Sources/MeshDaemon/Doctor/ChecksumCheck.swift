package import MeshAPI
internal import MeshCore
internal import MeshStorage

/// Finds damaged table files before a read or a compaction does.
package enum ChecksumCheck {
    /// Blocks while it reads the whole database.
    package static func finding(in path: String) -> DoctorView.Finding {
        guard let directory = try? DataDirectory(existing: path), directory.hasDatabase else {
            return Finding(
                .problem, "checksums", path, "there is no database that this user can read",
                fix: "run this as the node's user, and give its data directory with --data")
        }
        raiseOpenFilesLimit()
        do {
            let bytes = try TableChecksums.verify(directory: directory.database)
            return Finding(.fine, "checksums", directory.database, "\(Human.bytes(bytes)) of table files are intact")
        } catch {
            return Finding(
                .problem, "checksums", directory.database, error.detail,
                fix: error.code == .corrupt
                    ? "check the disk; once the node is stopped, 'meshnode data verify' names the affected groups"
                    : "check the disk and the directory's owner, and try again")
        }
    }
}
