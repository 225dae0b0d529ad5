/// The free bytes below which a node changes what it does, from the highest threshold to the lowest.
public struct DiskThresholds: Equatable, Sendable {
    /// `doctor` warns, and a compaction proceeds in small ranges.
    public let warning: Int
    /// Caches are dropped, the database is compacted, and downloads, installations and sandboxes that write are stopped.
    public let caches: Int
    /// New work is refused. The rest is for the database's log, and for one round of flushes and compaction.
    public let reserve: Int
    /// Accepted runs pause too. The rest is for reads, deletes and compaction.
    public let progress: Int
    /// Our own compactions are interrupted at this plus the size of the write buffers.
    public let compaction: Int
    /// The journal is still emptied into the tables if that leaves so much.
    public let flush: Int

    public init(reserve: Int) {
        self.warning = reserve * 2
        self.caches = reserve * 3 / 2
        self.reserve = reserve
        self.progress = reserve / 2
        self.compaction = max(4 << 20, reserve / 16)
        self.flush = self.compaction / 4
    }

    /// The reserve is a twentieth of the disk, within bounds, and never takes most of a small one.
    public init(diskBytes: Int) {
        self.init(reserve: min(max(diskBytes / 20, 32 << 20), RocksStorage.reserveMax, diskBytes / 3))
    }

    /// The largest compaction for which the reserve has room.
    var mergeBytesMax: Int { self.reserve / 2 }

    /// The reserve grows while compactions have fallen behind, and the largest needs more than its share.
    public func reserve(forMergeOf bytes: Int) -> Int { max(self.reserve, bytes + self.progress) }

    /// RocksDB's own compactions pause below this. The margin is for what is flushed meanwhile, and for the files that
    /// RocksDB adds to a merge.
    func pause(forMergeOf bytes: Int) -> Int { bytes * 3 / 2 + self.progress }
}
