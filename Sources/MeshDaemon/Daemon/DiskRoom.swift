internal import Glibc
internal import MeshStorage

/// The room on one file system, in bytes.
struct DiskRoom: Hashable, Sendable {
    /// The size and the room of a file system that reports none, such as ramfs.
    static let unlimited: UInt64 = 1 << 50

    var total: UInt64
    /// For this user.
    var free: UInt64
    var isReadOnly: Bool

    init(total: UInt64, free: UInt64, isReadOnly: Bool = false) {
        self.total = total
        self.free = free
        self.isReadOnly = isReadOnly
    }

    init?(of path: String) {
        var status = statvfs()
        guard unsafe statvfs(path, &status) == 0 else { return nil }
        let block = UInt64(status.f_frsize)
        self.init(
            total: status.f_blocks > 0 ? UInt64(status.f_blocks) * block : Self.unlimited,
            free: status.f_blocks > 0 ? UInt64(status.f_bavail) * block : Self.unlimited,
            isReadOnly: status.f_flag & UInt(ST_RDONLY) != 0)
    }

    var thresholds: DiskThresholds { DiskThresholds(diskBytes: Int(clamping: self.total)) }

    var reserve: UInt64 { UInt64(self.thresholds.reserve) }

    /// What downloads may still take. Without any, the idle ones are dropped.
    var forCaches: Int { max(0, Int(clamping: self.free) - self.thresholds.caches) }
}

extension DataDirectory {
    /// The free bytes that its disk keeps for the database.
    var reserve: Int { DiskRoom(of: self.path)?.thresholds.reserve ?? RocksStorage.reserveMax }
}
