internal import MeshCore
internal import MeshRaft
internal import Synchronization

/// The threads that read beside the one that writes: one for short questions, one for what reads much (entries of old logs,
/// snapshots), so that the first never waits for the second.
final class GroupReaders: Sendable {
    enum Question: Sendable {
        case get([UInt8], @Sendable (Result<[UInt8]?, StorageError>) -> Void)
        case scan(StorageRange, Int, Int, @Sendable (Result<[StorageEntry], StorageError>) -> Void)
        case group(GroupID, UInt64, [StateRead], @Sendable ([GroupAnswer]) -> Void)
        /// Nothing is asked of this group any more; tell the other thread too.
        case forget(GroupID, @Sendable ([GroupAnswer]) -> Void)
    }

    private let questions: Worker<Question>
    private let bulk: Worker<BulkReader.Job>
    /// Jobs that change more than a log and are not in the tables yet, by group: a read that was handed over after them follows
    /// them.
    private let unwritten = Mutex<[GroupID: Int]>([:])

    /// Nil after `close`, which must let the database go.
    private let database: Mutex<Database?>

    /// The maximum number of keys in a read that is performed on the caller's thread.
    private static let keysAtOnceMax = 8

    init(_ database: Database) {
        self.database = Mutex(database)
        let metrics = ReadMetrics()
        let bulk = Worker<BulkReader.Job>(
            name: "storage-bulk",
            making: {
                let reader = BulkReader(database)
                return { jobs in for job in jobs { reader.perform(job) } }
            })
        self.bulk = bulk
        self.questions = Worker(name: "storage-read") { questions in
            for question in questions {
                switch question {
                case .get(let key, let done):
                    done(metrics.measure { attempt { () throws(StorageError) in try database.get(.node, key) } })
                case .scan(let range, let limit, let bytesMax, let done):
                    done(
                        metrics.measure {
                            attempt { () throws(StorageError) in
                                try database.iterator(.node).entries(
                                    from: range.start, prefix: range.prefix, limit: limit, bytesMax: bytesMax)
                            }
                        })
                case .group(let group, let number, let reads, let done):
                    let result = metrics.measure {
                        attempt { () throws(StorageError) in try database.read(reads, of: group) }
                    }
                    done([GroupAnswer(group, result, { .read(number, $0) })])
                case .forget(let group, let done): bulk.submit(.forget(group, done))
                }
            }
        }
    }

    var waiting: Int { self.questions.waiting + self.bulk.waiting }

    /// False after `close`.
    func ask(_ question: Question) -> Bool { self.questions.submit(question) }
    func start(_ job: BulkReader.Job) -> Bool { self.bulk.submit(job) }

    /// Asks what can be asked at once, and returns the jobs that whoever writes has to see, in order.
    func take(_ jobs: [GroupJob], _ done: @escaping @Sendable ([GroupAnswer]) -> Void) -> [GroupJob] {
        var reads: [GroupJob] = []
        let writes = self.unwritten.withLock { unwritten in
            jobs.filter { job in
                if !job.isRead {
                    if !job.isOfLog { unwritten[job.group, default: 0] += 1 }
                } else if !job.followsWrites || unwritten[job.group] == nil, !job.isLoad {
                    reads.append(job)
                    return false
                }
                return true
            }
        }
        var answers: [GroupAnswer] = []
        for job in reads {
            if let answer = self.answerFromMemory(job) { answers.append(answer) } else { self.submit(job, done) }
        }
        if !answers.isEmpty { done(answers) }
        return writes
    }

    /// A few keys in the memtables, the filters or the cache cost less than waking a thread. Any failure is left to that.
    private func answerFromMemory(_ job: GroupJob) -> GroupAnswer? {
        guard case .read(let number, let reads) = job.work, reads.count <= Self.keysAtOnceMax,
            reads.allSatisfy({ if case .key = $0 { true } else { false } }),
            let lists = try? self.database.withLock({ $0 })?.read(reads, of: job.group, isInMemory: true),
            // Older releases of RocksDB, such as 7.8, answer with an empty value if the key's table file is not open.
            !lists.joined().contains(where: \.value.isEmpty)
        else { return nil }
        return GroupAnswer(job.group, .read(number, lists))
    }

    func wrote(_ jobs: [GroupID: Int]) {
        self.unwritten.withLock { unwritten in
            for (group, count) in jobs {
                let rest = (unwritten[group] ?? 0) - count
                unwritten[group] = rest > 0 ? rest : nil
            }
        }
    }

    func submit(_ job: GroupJob, _ done: @escaping @Sendable ([GroupAnswer]) -> Void) {
        switch job.work {
        case .read(let number, let reads): self.questions.submit(.group(job.group, number, reads, done))
        case .snapshot(let effect): self.bulk.submit(.snapshot(job.group, effect, done))
        case .load: preconditionFailure("whoever writes knows where entries are")
        case .create, .write, .apply, .dropLog, .remove: preconditionFailure("not a read")
        }
    }

    func close() {
        self.database.withLock { $0 = nil }
        self.questions.close()
        self.bulk.close()
    }
}

extension GroupJob {
    var isRead: Bool {
        switch self.work {
        case .load, .read, .snapshot(.open), .snapshot(.readChunk), .snapshot(.close): true
        case .create, .write, .apply, .dropLog, .remove, .snapshot: false
        }
    }

    /// Changes nothing that a state is made of.
    var isOfLog: Bool { if case .write = self.work { true } else { false } }

    /// Only who writes knows which entries have come to a table.
    fileprivate var isLoad: Bool { if case .load = self.work { true } else { false } }

    /// Whether it must see what was handed over before it. Chunks are of a moment long past.
    fileprivate var followsWrites: Bool {
        switch self.work {
        case .read, .snapshot(.open): true
        default: false
        }
    }
}

extension GroupAnswer {
    /// What cannot be read is damaged: the group must stop.
    init<Value>(_ group: GroupID, _ result: Swift.Result<Value, StorageError>, _ answer: (Value) -> GroupAnswer.Result)
    {
        switch result {
        case .success(let value): self.init(group, answer(value))
        case .failure(let error): self.init(group, .damaged(error))
        }
    }
}

func attempt<Value>(_ body: () throws(StorageError) -> Value) -> Result<Value, StorageError> {
    do { return .success(try body()) } catch { return .failure(error) }
}
