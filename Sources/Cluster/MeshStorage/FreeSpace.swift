internal import Glibc

/// The free space on the database's file system.
enum FreeSpace {
    /// How long a write waits on a full disk: enough to stop a sandbox or a compaction, and to drop a cache. A longer wait
    /// would keep other nodes from taking over.
    static let waitMax = Duration.seconds(5)

    /// `Int.max` if the file system does not tell.
    static func bytes(at path: String) -> Int {
        var status = statvfs()
        guard unsafe statvfs(path, &status) == 0, status.f_blocks > 0 else { return .max }
        return Int(clamping: UInt64(status.f_bavail) * UInt64(status.f_frsize))
    }

    /// Blocks until so much is free, or for `waitMax`.
    static func wait(for byteCount: Int, at path: String) {
        let deadline = ContinuousClock.now + Self.waitMax
        while Self.bytes(at: path) < byteCount, .now < deadline { usleep(20_000) }
    }
}
