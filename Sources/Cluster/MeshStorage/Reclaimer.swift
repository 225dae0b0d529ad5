internal import MeshCore
internal import Synchronization

/// Gives the space of deleted data back to the file system, on a thread of its own.
///
/// RocksDB flushes and compacts only while it is written to, so an idle node would keep its memtables, its journal and
/// all that was deleted.
final class Reclaimer: Sendable {
    enum Occasion: Sendable {
        case busy, quiet
        /// The disk is nearly full, so a small gain is worth it.
        case low
        /// The journal is emptied, however little it has.
        case flush
        /// So it is, and the tables are rewritten, however little is dead.
        case purge
    }

    struct Request: Sendable {
        var occasion: Occasion
        var freeBytes: Int
        var done: @Sendable (_ hasReclaimed: Bool) -> Void
    }

    /// A request passes these in order, with a visit to the writing thread between them.
    private enum Stage: Sendable {
        case judge(Request)
        /// The tables in memory have everything up to this record of the journal. It is nil if the logs did not fit.
        case flush(through: UInt64?, writtenBytes: Int, Request)
        case compact(Request)
    }

    /// Owned by the thread.
    private struct Ledger {
        /// In table files, as estimated since the last compaction.
        var deadBytes: DeadSpace
        /// How much the journal had written at the last flush.
        var flushedAt = 0
        /// Each try writes a small file, so a low disk waits after the logs did not fit.
        var lowFlushDue = ContinuousClock.now
        /// When a low disk is compacted whatever the estimate says, which misses overwritten values.
        var sweepDue = ContinuousClock.now
        /// The last compaction did not fit, so the next waits for `sweepDue`.
        var wasInterrupted = false
        /// What the journal had written at the last compaction, and what was free after it.
        var last = (writtenBytes: 0, freeBytes: 0)
    }

    /// A quiet node empties its memtables and its journal once it has written so much.
    private static let flushBytesMin = 16 << 20
    /// The pause before a sweep is at least so long, and so many times as long as the last compaction took.
    private static let sweepPause = (least: Duration.seconds(20), factor: 20)

    /// Nil once closed: the database closes with its last reference.
    private let open = Mutex<(database: Database, worker: Worker<Stage>)?>(nil)
    private let writer: Worker<Committer.Job>
    private let activity: WriteActivity
    private let compactions: CompactionGuard

    init(_ database: Database, writer: Worker<Committer.Job>, activity: WriteActivity, compactions: CompactionGuard) {
        self.compactions = compactions
        self.writer = writer
        self.activity = activity
        let worker = Worker<Stage>(
            name: "storage-reclaim",
            making: { [weak self] in
                var ledger = Ledger(deadBytes: DeadSpace(ofDatabase: database.path))
                return { [weak self] stages in for stage in stages { self?.perform(stage, database, &ledger) } }
            })
        self.open.withLock { $0 = (database, worker) }
    }

    func begin(_ request: Request) { self.submit(.judge(request), of: request) }

    func close() {
        guard let (database, worker) = self.open.withLock({ $0.take() }) else { return }
        database.stopCompacting()
        worker.close()
    }

    private func perform(_ stage: Stage, _ database: Database, _ ledger: inout Ledger) {
        switch stage {
        case .judge(let request):
            let written = self.activity.journalBytes.load(ordering: .relaxed)
            let isFlushDue =
                request.occasion == .flush
                || [.quiet, .low].contains(request.occasion) && written - ledger.flushedAt >= Self.flushBytesMin
            let fits: @Sendable (Int) -> Bool = { [compactions = self.compactions] in
                compactions.canFlush(database, adding: $0, into: request.freeBytes)
            }
            let isPaused = request.occasion == .low && .now < ledger.lowFlushDue
            guard !self.dueTables(request, database, &ledger).isEmpty || isFlushDue, !isPaused, fits(0) else {
                return request.done(false)
            }
            self.compactions.adjust(database)
            demand { () throws(StorageError) in try database.flush([.groupState]) }
            let job = Committer.Job.dropLogs(fits: fits) {
                self.submit(.flush(through: $0, writtenBytes: written, request), of: request)
            }
            self.write(job, for: request)
        case .flush(let record, let written, let request):
            guard let record else {
                ledger.lowFlushDue = .now + Self.sweepPause.least
                return request.done(false)
            }
            ledger.flushedAt = written
            demand { () throws(StorageError) in try database.flush() }
            self.write(.shrinkJournal(through: record) { self.submit(.compact(request), of: request) }, for: request)
        case .compact(let request):
            let tables = self.dueTables(request, database, &ledger)
            request.done(tables.isEmpty || self.compact(tables, request, database, &ledger))
        }
    }

    /// Returns whether all of it had room.
    private func compact(_ tables: [Family], _ request: Request, _ database: Database, _ ledger: inout Ledger) -> Bool {
        let began = ContinuousClock.now
        let written = self.activity.journalBytes.load(ordering: .relaxed)
        let compacted = tables.filter {
            self.compactions.compact($0, in: database, rewritesAll: request.occasion == .purge)
        }
        for family in compacted { ledger.deadBytes[family] = 0 }
        ledger.wasInterrupted = compacted != tables
        if tables.contains(.groupState) {
            ledger.sweepDue = .now + max(Self.sweepPause.least, (.now - began) * Self.sweepPause.factor)
            ledger.last = (written, FreeSpace.bytes(at: database.path))
            database.emptyCache()
        }
        return !ledger.wasInterrupted
    }

    /// A compaction rewrites most of a table, so it must gain enough.
    private func dueTables(_ request: Request, _ database: Database, _ ledger: inout Ledger) -> [Family] {
        // Damage is reported by the reads that need the data.
        let found = (try? self.activity.deletions.take().deadBytes(in: database)) ?? [:]
        for family in Family.ofGroups {
            let dead = ledger.deadBytes[family] + found[family, default: 0]
            ledger.deadBytes[family] = min(dead, database.fileBytes(of: [family]))
        }
        let dead = ledger.deadBytes.total
        let stored = database.groupFileBytes
        // Without new writes or more room, a sweep would end as the last one did.
        let written = self.activity.journalBytes.load(ordering: .relaxed) - ledger.last.writtenBytes
        let hasChanged = written > 64 << 10 || request.freeBytes - ledger.last.freeBytes > 4 << 20
        let isSweepDue = hasChanged && .now >= ledger.sweepDue
        switch request.occasion {
        case .flush: return []
        case .purge: return Family.ofGroups
        case _ where ledger.wasInterrupted && !isSweepDue: return []
        case .busy: return dead >= max(64 << 20, stored / 2) ? Family.ofGroups : []
        case .quiet: return dead >= max(4 << 20, stored / 8) ? Family.ofGroups : []
        case .low where hasChanged && self.compactions.isBehind: return Family.ofGroups
        case .low:
            let gainMin = min(max(4 << 20, stored / 64), 64 << 20)
            return Family.ofGroups.filter {
                isSweepDue && stored >= 2 * gainMin || ledger.deadBytes[$0] >= gainMin
            }
        }
    }

    private func write(_ job: Committer.Job, for request: Request) {
        if !self.writer.submit(job) { request.done(false) }
    }

    private func submit(_ stage: Stage, of request: Request) {
        if self.open.withLock({ $0?.worker.submit(stage) }) != true { request.done(false) }
    }
}

/// What the writing thread tells the `Reclaimer`.
final class WriteActivity: Sendable {
    /// Written to the journal since the start.
    let journalBytes = Atomic(0)
    /// Rises when the writer takes jobs and again when it has done them, so it is odd in between.
    let shifts = Atomic(0)
    let deletions = Deletions()
}
