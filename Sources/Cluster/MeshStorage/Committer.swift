internal import MeshCore
internal import MeshRaft
internal import Synchronization

/// What is written: all that waits becomes one record of the journal, then all who wait are told.
///
/// Promises are told first; then the changes go to the tables in memory. For one thread at a time, as `Worker` sees to.
final class Committer {
    enum Job: Sendable {
        case batch(StorageBatch, done: @Sendable () -> Void)
        case groups([GroupJob], done: @Sendable ([GroupAnswer]) -> Void)
        case recover(done: @Sendable (Result<[RecoveredGroup], StorageError>) -> Void)
        /// The states have just been flushed, so the entries that they were made from can go. The others move to the
        /// tables, which then have everything up to the record that `done` is told. If `fits` refuses their size in
        /// bytes, they stay where they are, and `done` gets nil.
        case dropLogs(fits: @Sendable (Int) -> Bool, done: @Sendable (UInt64?) -> Void)
        /// Table files have everything up to this record.
        case shrinkJournal(through: UInt64, done: @Sendable () -> Void)
        case copy(String, done: @Sendable (Result<Void, StorageError>) -> Void)
    }

    /// What one call of `perform` is told, by when it may be.
    private struct Delivery {
        var done: @Sendable ([GroupAnswer]) -> Void
        var written: [GroupAnswer] = []
        var synced: [GroupAnswer] = []
        var removed: [GroupID] = []
        var reads: [GroupJob] = []
    }

    /// A batch ends here, so that what is first in it does not wait for a flood behind it.
    private static let batchBytesMax = 4 << 20
    private static let sweepInterval = Duration.seconds(10)

    /// Tables on their way to files: as of which record, and how much a start would have had to apply again then.
    private struct Flush {
        var families: [Family]
        var record: UInt64
        var bytesToRepeat: Int
    }

    /// How long things may get before tables are written to files.
    struct Limits: Sendable {
        /// The limit on the log bytes that a restart must apply again.
        var repeatedBytes: Int
        /// An entry goes to a table when the journal has got so much since. More than `repeatedBytes`, for a log is dropped when its state is
        /// in files.
        var recentBytes: Int
        /// What a start reads.
        var journalBytes: Int
    }

    private let database: Database
    private let node: NodeID
    private let tailBytesMax: Int
    private let readers: GroupReaders
    private let activity: WriteActivity
    private let metrics = CommitMetrics()
    private let journal: Journal
    private let limits: Limits
    private let flusher: Flusher
    private var flush: Flush?
    /// The last record of the journal when the database was opened.
    private let found: UInt64
    /// Up to which record the states, and the other tables, are in files.
    private var filed: (states: UInt64, others: UInt64)
    private var writer: GroupWriter
    private var mark: WatermarkFile?
    private var deliveries: [Delivery] = []
    private var barriers: [@Sendable () -> Void] = []
    /// Jobs that no read sees yet, by group.
    private var unwritten: [GroupID: Int] = [:]
    private var sweptAt = ContinuousClock.now

    init(
        _ database: Database, _ found: FoundJournal, node: NodeID, tailBytesMax: Int, limits: Limits,
        readers: GroupReaders, activity: WriteActivity
    ) {
        self.activity = activity
        self.database = database
        self.node = node
        self.tailBytesMax = tailBytesMax
        self.limits = limits
        self.readers = readers
        self.journal = Journal(after: found, segmentBytes: limits.journalBytes / 8)
        self.found = found.last
        self.filed = (self.journal.last, self.journal.last)
        self.flusher = Flusher(database)
        self.writer = GroupWriter(database, self.journal, activity.deletions, recentBytesMax: limits.recentBytes)
    }

    /// Leaves everything in table files, and a last record that says so. If that fails, the next start has more to do.
    deinit {
        self.flusher.close()
        self.mark?.close()
        self.writer.showAll()
        _ = attempt { () throws(StorageError) in
            try self.database.flush()
            // Before the groups were held against the watermark no record must make up for one that is lost.
            guard self.mark != nil else { return }
            self.journal.release(through: self.journal.last)
            try self.journal.append([])
        }
    }

    func work(_ jobs: [Job]) {
        self.activity.shifts.add(1, ordering: .relaxed)
        defer { self.activity.shifts.add(1, ordering: .relaxed) }
        for job in jobs {
            switch job {
            case .batch(let batch, let done):
                self.writer.add(batch)
                self.barriers.append(done)
                self.commitIfFull()
            case .groups(let jobs, let done): self.add(jobs, done)
            case .recover(let done):
                self.commit()
                done(attempt { () throws(StorageError) in try self.recover() })
            case .dropLogs(let fits, let done): done(self.dropLogs(ifRestFits: fits))
            case .shrinkJournal(let record, let done):
                self.commit()
                self.writer.record()
                self.writer.show()
                self.filed = (max(self.filed.states, record), max(self.filed.others, record))
                self.journal.release(through: record)
                self.writer.shrinkJournal()
                done()
            case .copy(let directory, let done):
                self.commit()
                self.writer.showAll()
                // Nothing is written meanwhile, so all tables are of one moment, and the copy needs no journal.
                done(
                    attempt { () throws(StorageError) in
                        try self.database.flush()
                        try self.database.copyFiles(to: directory)
                    })
            }
        }
        self.commit()
    }

    private func dropLogs(ifRestFits fits: (Int) -> Bool) -> UInt64? {
        self.commit()
        self.writer.flushed(0)
        self.writer.record()
        self.writer.show()
        guard fits(self.writer.recentBytes) else { return nil }
        self.writer.showAll()
        return self.journal.last
    }

    private func add(_ jobs: [GroupJob], _ done: @escaping @Sendable ([GroupAnswer]) -> Void) {
        precondition(self.mark != nil, "the groups on a disk are recovered before they are given work")
        var delivery = Delivery(done: done)
        for job in jobs {
            if job.isRead {
                delivery.reads.append(job)
            } else {
                if !job.isOfLog { self.unwritten[job.group, default: 0] += 1 }
                self.add(job, to: &delivery)
            }
            guard self.writer.byteCount >= Self.batchBytesMax else { continue }
            self.deliveries.append(delivery)
            delivery = Delivery(done: done)
            self.commit()
        }
        self.deliveries.append(delivery)
    }

    private func add(_ job: GroupJob, to delivery: inout Delivery) {
        guard let answer = self.writer.add(job) else { return }
        if case .removed = answer.result {
            delivery.removed.append(job.group)
        } else if answer.needsSync {
            delivery.synced.append(GroupAnswer(job.group, answer.result))
        } else {
            delivery.written.append(GroupAnswer(job.group, answer.result))
        }
    }

    private func commitIfFull() { if self.writer.byteCount >= Self.batchBytesMax { self.commit() } }

    private func commit() {
        guard !self.deliveries.isEmpty || !self.barriers.isEmpty else { return }
        let deliveries = self.deliveries
        let barriers = self.barriers
        self.deliveries = []
        self.barriers = []
        let started = ContinuousClock.now
        let last = self.journal.last
        self.writer.record()
        let ended = ContinuousClock.now
        for delivery in deliveries where !delivery.synced.isEmpty { delivery.done(delivery.synced) }
        if self.journal.last > last {
            self.activity.journalBytes.store(self.journal.writtenBytes, ordering: .relaxed)
            self.metrics.record(ended - started, batches: deliveries.count + barriers.count)
        }
        let tails = self.writer.takeTails()
        if !tails.isEmpty { self.mark?.note(commits: self.journal.last, tails) }
        self.show()
        for delivery in deliveries {
            if !delivery.written.isEmpty { delivery.done(delivery.written) }
            for job in delivery.reads { self.read(job, delivery.done) }
            // By way of the reading threads, so that no answer of this replica comes after it.
            for group in delivery.removed { _ = self.readers.ask(.forget(group, delivery.done)) }
        }
        for done in barriers { done() }
        self.sweepNowAndThen(started)
    }

    private func read(_ job: GroupJob, _ done: @escaping @Sendable ([GroupAnswer]) -> Void) {
        if case .load(let request) = job.work {
            _ = self.readers.start(.load(job.group, self.writer.source(of: request, job.group), done))
        } else {
            self.readers.submit(job, done)
        }
    }

    /// Every read sees what was written so far.
    private func show() {
        let hasChanged = self.writer.show()
        if !self.unwritten.isEmpty {
            self.readers.wrote(self.unwritten)
            self.unwritten.removeAll(keepingCapacity: true)
        }
        guard hasChanged else { return }
        guard self.database.backgroundErrors == 0 else {
            // A write reports the cause. RocksDB takes one after a background error only if that was a full disk.
            demand { () throws(StorageError) in try self.database.write(WriteBatch(self.database.families)) }
            endProcess(because: "cannot flush or compact the database \(self.database.path): No space left on device")
        }
        self.flushNowAndThen()
    }

    /// Tables are in memory until they are flushed. Now and then that is done before memory is full: for states, so that a start
    /// has little to apply again; for the others, most of whose entries have been dropped by then, so that it has little to read.
    private func flushNowAndThen() {
        if let flush = self.flush {
            if !self.flusher.isBusy { self.finish(flush) }
            return
        }
        let isLong = self.journal.byteCount > self.limits.journalBytes
        if isLong, self.filed.others < min(self.filed.states, self.writer.lastInTables) {
            self.begin(Family.allCases.filter { $0 != .groupState })
        } else if isLong || self.writer.bytesToRepeat > self.limits.repeatedBytes {
            self.begin([.groupState])
        }
    }

    private func begin(_ families: [Family]) {
        let record = families == [.groupState] ? self.journal.last : self.writer.lastInTables
        self.flush = Flush(families: families, record: record, bytesToRepeat: self.writer.bytesToRepeat)
        self.flusher.begin(families)
    }

    private func finish(_ flush: Flush) {
        self.flush = nil
        if flush.families == [.groupState] {
            self.filed.states = flush.record
            self.writer.flushed(flush.bytesToRepeat)
        } else {
            self.filed.others = flush.record
        }
        self.journal.release(through: min(self.filed.states, self.filed.others))
        if planted(.earlyRelease) { self.journal.release(through: self.journal.last) }
    }

    private func sweepNowAndThen(_ now: ContinuousClock.Instant) {
        guard now - self.sweptAt > Self.sweepInterval else { return }
        self.sweptAt = now
        _ = self.readers.start(.sweep)
    }

    // MARK: Recovery

    /// Finds what is there, holds it against the watermark, and writes down what is short before anything else: a second
    /// crash must not forget it.
    private func recover() throws(StorageError) -> [RecoveredGroup] {
        precondition(self.mark == nil, "the groups on a disk are recovered once")
        let path = Watermark.path(of: self.database.path)
        let found = try FoundWatermark.read(path, node: self.node)
        let groups = GroupJudgement.judge(
            try self.database.findGroups(tailBytesMax: self.tailBytesMax), commits: self.found, against: found,
            in: self.database)
        // What a damaged group had promised stays written down.
        var mark = Watermark(node: self.node)
        if case .mark(let old) = found { mark = old }
        var recovered: [RecoveredGroup] = []
        for group in groups { recovered.append(self.begin(group, &mark)) }
        self.writer.record()
        for (group, tail) in self.writer.takeTails() { mark.tails[group] = tail }
        self.writer.show()
        mark.commits = self.journal.last
        try SmallFile.replace(path, with: mark.bytes)
        try SmallFile.syncDirectory(of: path)
        self.mark = WatermarkFile(path: path, mark: mark)
        return recovered
    }

    private func begin(_ judged: JudgedGroup, _ mark: inout Watermark) -> RecoveredGroup {
        switch judged.found {
        case .damaged(let error):
            self.writer.begin(judged.group, damaged: error)
            // By the next start the commits have caught up with the watermark: then nothing else would tell.
            if judged.isGone { self.writer.disown(judged.group) }
            return .damaged(judged.group, error)
        case .removed(let incarnation, let addedAt, let term):
            mark.tails[judged.group] = nil
            return .removed(judged.group, incarnation, addedAt: addedAt, in: term)
        case .replica(let record, let log):
            self.writer.begin(judged.group, record, logBytes: log.bytes)
            let record = judged.lost.map { self.writer.note(lost: $0, of: judged.group, record) } ?? record
            mark.tails[judged.group] = Watermark.Tail(record)
            return .replica(
                RecoveredReplica(
                    group: judged.group, incarnation: record.incarnation, id: record.id, state: record.state, log: log,
                    history: record.history, applied: record.applied.index, lost: judged.lost))
        }
    }
}
