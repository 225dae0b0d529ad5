internal import MeshCore
internal import Synchronization

/// Gives the space of deleted data back to the file system, on a thread of its own.
///
/// RocksDB flushes and compacts only while it is written to, so an idle node would keep its memtables, its journal and
/// all that was deleted.
final class Reclaimer: Sendable {
    enum Occasion: Sendable {
        case busy, quiet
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
        /// The tables in memory have everything up to this record of the journal.
        case flush(through: UInt64, Request)
        case compact(Request)
    }

    /// Owned by the thread.
    private struct Ledger {
        /// In table files, as estimated since the last compaction.
        var deadBytes = 0
        /// How much the journal had written at the last flush.
        var flushedAt = 0
    }

    /// A quiet node empties its memtables and its journal once it has written so much.
    private static let flushBytesMin = 16 << 20

    /// Nil once closed: the database closes with its last reference.
    private let open = Mutex<(database: Database, worker: Worker<Stage>)?>(nil)
    private let writer: Worker<Committer.Job>
    private let activity: WriteActivity

    init(_ database: Database, writer: Worker<Committer.Job>, activity: WriteActivity) {
        self.writer = writer
        self.activity = activity
        let worker = Worker<Stage>(
            name: "storage-reclaim",
            making: { [weak self] in
                var ledger = Ledger()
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
                || request.occasion == .quiet && written - ledger.flushedAt >= Self.flushBytesMin
            guard self.isCompactionDue(request, database, &ledger) || isFlushDue else { return request.done(false) }
            ledger.flushedAt = written
            demand { () throws(StorageError) in try database.flush([.groupState]) }
            self.write(.dropLogs { self.submit(.flush(through: $0, request), of: request) }, for: request)
        case .flush(let record, let request):
            demand { () throws(StorageError) in try database.flush() }
            self.write(.shrinkJournal(through: record) { self.submit(.compact(request), of: request) }, for: request)
        case .compact(let request):
            guard self.isCompactionDue(request, database, &ledger) else {
                return request.done(request.occasion != .purge)
            }
            for family in [Family.groupLog, .groupState] {
                database.compact(family, rewritesAll: request.occasion == .purge)
            }
            database.emptyCache()
            ledger.deadBytes = 0
            request.done(true)
        }
    }

    /// A compaction rewrites everything, so it must gain enough, and what remains must fit on the disk.
    private func isCompactionDue(_ request: Request, _ database: Database, _ ledger: inout Ledger) -> Bool {
        // Damage is reported by the reads that need the data.
        ledger.deadBytes += (try? self.activity.deletions.take().deadBytes(in: database)) ?? 0
        let stored = database.groupFileBytes
        ledger.deadBytes = min(ledger.deadBytes, stored)
        let gainMin =
            switch request.occasion {
            case .busy: max(64 << 20, stored / 2)
            case .quiet: max(4 << 20, stored / 8)
            case .flush: Int.max
            case .purge: 0
            }
        return ledger.deadBytes >= gainMin && request.freeBytes > stored - ledger.deadBytes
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
    let deletions = Deletions()
}
