public import MeshCore
public import MeshRaft
internal import Synchronization

/// The storage of a node: one RocksDB and its journal behind both ports, with group commit.
///
/// One thread writes at a time: all batches that wait, of tables and of all groups, become one record of the journal with one
/// fsync, then all who wait are told. Under load the number of fsyncs is therefore independent of the number of messages.
/// Other threads read: a read of a state waits for the disk only if its group has something to write.
public final class RocksStorage: Storage {
    private let writer: Worker<Committer.Job>
    private let readers: GroupReaders
    private let reclaimer: Reclaimer
    private let compactions: CompactionGuard
    private let surveyor: Worker<Void>
    private let activity: WriteActivity
    private let mayLend: Bool

    /// Opens or creates the database in a directory and makes sure that it belongs to `node`.
    ///
    /// - Parameters:
    ///   - memory: bytes for caches and write buffers together.
    ///   - reserve: the bytes that the caller keeps free on the disk. Write buffers and compactions are sized to fit.
    ///   - tailBytesMax: payloads that each recovered log may keep in memory.
    ///   - mayLend: who hands over jobs may be kept for a write (`lend`). Tasks share as many threads as there are processors, and a
    ///     disk that stands still must not keep the only one.
    ///   - repeatedBytesMax: of the logs, so much is applied again after a crash, or a little more: some seconds of work.
    public init(
        directory: String, node: NodeID, memory: Int = RocksStorage.memoryDefault,
        reserve: Int = RocksStorage.reserveMax,
        tailBytesMax: Int = RaftSettings().tailBytesMax, repeatedBytesMax: Int = 32 << 20, mayLend: Bool = false
    ) throws(StorageError) {
        try makeDirectory(directory)
        // Somebody else's, perhaps: then they are none of this node's business.
        try? ScratchDirectory.removeRemains(of: directory)
        let options = try DatabaseOptions(memory: memory, reserve: reserve)
        // RocksDB may compact as soon as it is open, before the size of that compaction is known.
        let isPaused = FreeSpace.bytes(at: directory) < 8 * Self.reserveMax
        if isPaused { options.pauseCompactions() }
        let (database, journal) = try Database.open(directory, options: options)
        try database.claim(for: node)
        // What has to fit into the room that is kept: buffers, the files that they become, and the journal.
        let journalBytes = min(4 * repeatedBytesMax, DatabaseOptions.buffers(of: memory, reserve: reserve))
        let limits = Committer.Limits(
            repeatedBytes: journalBytes / 4, recentBytes: journalBytes / 2, journalBytes: journalBytes)
        let readers = GroupReaders(database)
        let activity = WriteActivity()
        self.readers = readers
        self.activity = activity
        self.mayLend = mayLend
        self.writer = Worker(
            name: "storage-write",
            making: {
                let committer = Committer(
                    database, journal, node: node, tailBytesMax: tailBytesMax, limits: limits, readers: readers,
                    activity: activity)
                return { committer.work($0) }
            })
        let compactions = CompactionGuard(reserve: reserve, isPaused: isPaused)
        compactions.adjust(database)
        self.compactions = compactions
        self.surveyor = Worker(name: "storage-survey") { _ in compactions.follow(database) }
        self.reclaimer = Reclaimer(database, writer: self.writer, activity: activity, compactions: compactions)
        self.surveyor.submit(())
    }

    deinit { self.close() }

    public static let memoryDefault = DatabaseOptions.memoryDefault
    public static let memoryMin = DatabaseOptions.memoryMin
    public static let reserveMax = DatabaseOptions.reserveMax

    /// Batches and reads that no thread has taken yet.
    public var waiting: (writes: Int, reads: Int) { (self.writer.waiting, self.readers.waiting) }

    public func commit(_ batch: StorageBatch, done: @escaping @Sendable () -> Void) {
        self.writer.submit(.batch(batch, done: done))
    }

    public func get(_ key: [UInt8], done: @escaping @Sendable (Result<[UInt8]?, StorageError>) -> Void) {
        if !self.readers.ask(.get(key, done)) { done(.failure(Self.closed)) }
    }

    public func scan(
        _ range: StorageRange, limit: Int, bytesMax: Int,
        done: @escaping @Sendable (Result<[StorageEntry], StorageError>) -> Void
    ) {
        if !self.readers.ask(.scan(range, limit, bytesMax, done)) { done(.failure(Self.closed)) }
    }

    /// Writes a consistent copy of the database to a directory that does not exist yet, on the same file system: for backups.
    /// It is a copy of this node's disk, not of the mesh: whoever starts from it has forgotten what came later.
    public func checkpoint(
        to directory: String, done: @escaping @Sendable (Result<Void, StorageError>) -> Void
    ) {
        if !self.writer.submit(.copy(directory, done: done)) { done(.failure(Self.closed)) }
    }

    /// Written to the journal since the start.
    public var writtenBytes: Int { self.activity.journalBytes.load(ordering: .relaxed) }

    /// Whether a write is under way, and a number that changes with each write that ends. It takes no lock.
    public var progress: (hasWork: Bool, completed: Int) {
        let shifts = self.activity.shifts.load(ordering: .relaxed)
        return (!shifts.isMultiple(of: 2), shifts / 2 + self.writtenBytes)
    }

    /// Has background compactions paused or resumed, as the free space allows. It does not wait for that, and returns
    /// the room that the largest one needed at the previous call.
    public func surveyCompactions() -> Int {
        self.compactions.isAttended.store(true, ordering: .relaxed)
        if self.surveyor.waiting == 0 { self.surveyor.submit(()) }
        return self.compactions.mergeBytes
    }

    /// Empties the memtables and the journal, and rewrites the table files without what was deleted, as far as that is
    /// worth its cost. One call at a time.
    ///
    /// - Parameters:
    ///   - isQuiet: little is being written, so a smaller gain is worth it.
    ///   - isLow: the disk is nearly full, so almost any gain is.
    ///   - freeBytes: of the disk. The memtables must fit.
    public func reclaimSpace(
        isQuiet: Bool, isLow: Bool = false, freeBytes: Int, done: @escaping @Sendable (_ hasReclaimed: Bool) -> Void
    ) {
        let occasion: Reclaimer.Occasion = if isLow { .low } else if isQuiet { .quiet } else { .busy }
        self.reclaimer.begin(Reclaimer.Request(occasion: occasion, freeBytes: freeBytes, done: done))
    }

    /// Leaves no file with a value that was deleted or overwritten, or with an entry that was dropped, before this call.
    /// Reports false if the disk lacks room for that.
    public func purge(freeBytes: Int, done: @escaping @Sendable (_ hasPurged: Bool) -> Void) {
        let purge = Reclaimer.Request(occasion: .purge, freeBytes: freeBytes, done: done)
        // On a busy node, one pass keeps the journal's segment that was open during its flush.
        self.reclaimer.begin(
            Reclaimer.Request(occasion: .flush, freeBytes: freeBytes) { [reclaimer] hasFlushed in
                if hasFlushed { reclaimer.begin(purge) } else { done(false) }
            })
    }

    /// Finishes what was begun and closes the database. A batch that comes later is dropped and never reported as
    /// durable, as if the process had ended before it. Blocks; not to be called from a callback.
    public func close() {
        self.compactions.isClosed.store(true, ordering: .relaxed)
        self.reclaimer.close()
        self.surveyor.close()
        self.writer.close()
        self.readers.close()
    }

    private static var closed: StorageError {
        StorageError(.failed, operation: "read the database", detail: "it is closed already")
    }
}

extension RocksStorage: GroupStorage {
    public var isAwaited: Bool { self.writer.waiting > 0 }

    public func recover(done: @escaping @Sendable (Result<[RecoveredGroup], StorageError>) -> Void) {
        let job = Committer.Job.recover { [compactions] result in
            compactions.isRecovered.store(true, ordering: .relaxed)
            done(result)
        }
        if !self.writer.submit(job) { done(.failure(Self.closed)) }
    }

    public func lend(_ body: () -> Void) {
        if self.mayLend { self.writer.lend(body) } else { body() }
    }

    public func perform(_ jobs: [GroupJob], done: @escaping @Sendable ([GroupAnswer]) -> Void) {
        let writes = self.readers.take(jobs, done)
        if !writes.isEmpty { self.writer.submit(.groups(writes, done: done)) }
    }
}
