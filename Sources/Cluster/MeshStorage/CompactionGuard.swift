internal import Glibc
internal import Logging
internal import Synchronization

/// Keeps compactions from filling the disk, which would end the process.
///
/// A compaction frees its input only after it has written all of its output. RocksDB's own compactions cannot be
/// interrupted, so they are paused unless the largest would fit. Ours are interrupted when the disk is almost full.
final class CompactionGuard: Sendable {
    private struct Survey {
        var isPaused: Bool
        /// The files are listed again only when their total size has changed.
        var fileBytes = 0
        var mergeBytes = 0
    }

    private final class Progress: Sendable {
        let isOver = Atomic(false)
        let wasInterrupted = Atomic(false)
    }

    /// A later range may free the room that an earlier one lacked, but each miss is wasted work.
    private static let missesMax = 3

    private let thresholds: DiskThresholds
    private let survey: Mutex<Survey>
    private let merge = Atomic(0)
    /// Whether the owner of the storage asks for surveys. A daemon begins that only after its recovery.
    let isAttended = Atomic(false)
    /// Paused compactions stay paused until then. A node that cannot finish its recovery cannot delete anything either.
    let isRecovered = Atomic(false)
    let isClosed = Atomic(false)

    /// - Parameter isPaused: whether the database was opened with its compactions paused.
    init(reserve: Int, isPaused: Bool) {
        self.thresholds = DiskThresholds(reserve: reserve)
        self.survey = Mutex(Survey(isPaused: isPaused))
    }

    /// The room for the largest compaction, as of the last `adjust`.
    var mergeBytes: Int { self.merge.load(ordering: .relaxed) }

    /// Whether only our own compaction can make the largest merge fit the reserve again.
    var isBehind: Bool { self.survey.withLock { $0.isPaused && $0.mergeBytes > self.thresholds.mergeBytesMax } }

    /// Adjusts for as long as compactions follow each other. While an iterator is open, none of them frees its input.
    func follow(_ database: Database) {
        while !self.isClosed.load(ordering: .relaxed) {
            self.adjust(database)
            let isCompacting = !self.survey.withLock { $0.isPaused } && database.hasCompactions
            if !isCompacting, self.isAttended.load(ordering: .relaxed) { return }
            usleep(10_000)
        }
    }

    /// Pauses or resumes RocksDB's own compactions. Blocks.
    func adjust(_ database: Database) {
        self.survey.withLock { survey in
            let fileBytes = database.groupFileBytes
            if exchange(&survey.fileBytes, with: fileBytes) != fileBytes {
                survey.mergeBytes = Family.ofGroups.map(database.largestMergeBytes).max() ?? 0
                self.merge.store(survey.mergeBytes, ordering: .relaxed)
            }
            let mustPause =
                survey.isPaused && !self.isRecovered.load(ordering: .relaxed)
                || FreeSpace.bytes(at: database.path) < self.thresholds.pause(forMergeOf: survey.mergeBytes)
            if mustPause != survey.isPaused, database.pauseCompactions(mustPause) { survey.isPaused = mustPause }
        }
    }

    /// Whether the disk has room for a flush of all tables and of so many further bytes.
    ///
    /// A flush may go below the floor, because it lets the journal shrink.
    func canFlush(_ database: Database, adding bytes: Int, into freeBytes: Int) -> Bool {
        min(freeBytes, FreeSpace.bytes(at: database.path)) > self.thresholds.flush + database.memtableBytes + bytes
    }

    /// What a compaction must leave free, for the journal and the next flush.
    private func floorBytes(of database: Database) -> Int { self.thresholds.compaction + database.memtableBytes }

    /// Rewrites a table range by range. Returns false if a range did not fit; the others stay done.
    ///
    /// RocksDB's own ranges are cheaper, but have no bound: with two distant files it rewrites all that lies between them.
    func compact(_ family: Family, in database: Database, rewritesAll: Bool) -> Bool {
        func whole() -> Bool { self.fits(in: database) { database.compact(family, rewritesAll: rewritesAll) } }
        if FreeSpace.bytes(at: database.path) >= self.thresholds.warning, whole() { return true }
        var misses = 0
        for (first, last) in database.files(of: family).narrowRanges
        where misses < Self.missesMax && !self.isClosed.load(ordering: .relaxed) {
            if !self.fits(in: database, { database.compact(family, from: first, through: last) }) { misses += 1 }
        }
        if misses == 0, !rewritesAll || whole() { return true }
        Logger(label: "storage").warning(
            "a compaction lacked room, and is tried again later",
            metadata: [
                "table": "\(family.name)", "free": "\(FreeSpace.bytes(at: database.path) >> 20) MiB",
                "merge": "\(database.largestMergeBytes(of: family) >> 20) MiB",
            ])
        return false
    }

    /// Interrupts a compaction before it fills the disk, and then returns false.
    private func fits(in database: Database, _ compact: () -> Void) -> Bool {
        guard FreeSpace.bytes(at: database.path) > self.floorBytes(of: database) else { return false }
        let progress = Progress()
        let watch = Worker<Void>(name: "storage-watch") { _ in
            while !progress.isOver.load(ordering: .relaxed) {
                let spare = FreeSpace.bytes(at: database.path) - self.floorBytes(of: database)
                if spare < 0 {
                    progress.wasInterrupted.store(true, ordering: .relaxed)
                    database.interruptCompaction()
                }
                // A compaction writes less than 4 kB in a microsecond.
                usleep(UInt32(min(max(spare / 4_000, 1_000), 20_000)))
            }
        }
        watch.submit(())
        compact()
        progress.isOver.store(true, ordering: .relaxed)
        watch.close()
        return !progress.wasInterrupted.load(ordering: .relaxed)
    }
}
