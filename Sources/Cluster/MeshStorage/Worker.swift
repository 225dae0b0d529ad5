internal import CRocksDB
internal import Glibc
internal import MeshCore

/// A queue with a thread of its own, for calls that block. Whatever waits is handed over at once.
///
/// Who brings a single job may do it himself (`lend`), for a thread that is woken costs as much as a brief one.
///
/// `@unchecked Sendable`, for the compiler knows nothing of pthreads: `pending`, `lender` and the flags are touched only with `mutex`
/// held, `work` only by the one who has set `isWorking`, `make` only by the thread once it runs, `thread` only by `init` and the
/// one `close` that joins it.
@safe final class Worker<Job: Sendable>: @unchecked Sendable {
    private let mutex = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
    /// Ends a pause at `close`.
    private let condition = UnsafeMutablePointer<pthread_cond_t>.allocate(capacity: 1)
    /// Wakes the idle thread. After a wait for a condition, glibc would make one more system call to unlock the mutex.
    private let wakeUp = UnsafeMutablePointer<sem_t>.allocate(capacity: 1)
    private var pending: [Job] = []
    private var isClosed = false
    /// Somebody is at the work: the thread, or one who lends himself.
    private var isWorking = true
    /// Brings jobs and will do them: nobody need be woken.
    private var lender: pthread_t?
    private var habit = Habit()
    private var thread: pthread_t = 0
    private let name: String
    private let pause: Duration
    private var make: (@Sendable () -> ([Job]) -> Void)?
    /// Made by the thread, and dropped at its end with all that only the work needs.
    private var work: (([Job]) -> Void)?

    /// `work` gets all that waited, in order, and no more often than `pause` apart.
    convenience init(name: String, pause: Duration = .zero, work: @escaping @Sendable ([Job]) -> Void) {
        self.init(name: name, pause: pause, making: { work })
    }

    /// What `make` returns is called by one thread at a time.
    init(name: String, pause: Duration = .zero, making make: @escaping @Sendable () -> ([Job]) -> Void) {
        self.make = { make() }
        self.name = name
        self.pause = pause
        unsafe pthread_mutex_init(self.mutex, nil)
        unsafe sem_init(self.wakeUp, 0, 0)
        var attributes = pthread_condattr_t()
        unsafe pthread_condattr_init(&attributes)
        unsafe pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC)
        unsafe pthread_cond_init(self.condition, &attributes)
        unsafe pthread_condattr_destroy(&attributes)
        // The thread owns a reference until `close`; without one it would outlive what it works on.
        let argument = unsafe Unmanaged.passRetained(self as AnyObject).toOpaque()
        let result = unsafe pthread_create(
            &self.thread, nil,
            { argument in
                guard let argument = unsafe argument else { return nil }
                let worker = unsafe Unmanaged<AnyObject>.fromOpaque(argument).takeRetainedValue()
                (worker as? any Runnable)?.run()
                return nil
            }, argument)
        precondition(result == 0, "no thread for \(name): error \(result)")
    }

    deinit {
        unsafe pthread_cond_destroy(self.condition)
        unsafe pthread_mutex_destroy(self.mutex)
        unsafe sem_destroy(self.wakeUp)
        unsafe self.wakeUp.deallocate()
        unsafe self.condition.deallocate()
        unsafe self.mutex.deallocate()
    }

    /// False after `close`: the job is not taken.
    @discardableResult
    func submit(_ job: Job) -> Bool {
        unsafe pthread_mutex_lock(self.mutex)
        let isClosed = self.isClosed
        if !isClosed { self.pending.append(job) }
        let mustWake = !isClosed && self.needsThread()
        unsafe pthread_mutex_unlock(self.mutex)
        // Not with the mutex held, or the thread would wake only to wait for that.
        if mustWake { unsafe sem_post(self.wakeUp) }
        return !isClosed
    }

    /// Whether nobody looks at the job that was just added unless he is woken.
    private func needsThread() -> Bool {
        // Who works looks again when he is done.
        guard !self.isWorking else { return false }
        // The thread takes all at once, so only the first of a batch has to wake it.
        guard let lender = self.lender else { return self.pending.count == 1 }
        guard pthread_equal(lender, pthread_self()) == 0 else { return false }
        // Nobody does the work of others, or waits for somebody who may have lost his core.
        self.lender = nil
        self.habit.noteCrowd()
        return true
    }

    /// Lets the calling thread do what it submits in `body`, after that, if nobody else brings anything and the work is known to be
    /// brief. The caller holds no lock.
    func lend(_ body: () -> Void) {
        unsafe pthread_mutex_lock(self.mutex)
        let isLent =
            !self.isWorking && self.lender == nil && !self.isClosed && self.pending.isEmpty && self.habit.isBrief
        if isLent { self.lender = pthread_self() }
        unsafe pthread_mutex_unlock(self.mutex)
        body()
        if isLent { self.endLoan() }
    }

    private func endLoan() {
        unsafe pthread_mutex_lock(self.mutex)
        let isMine = self.lender.map { pthread_equal($0, pthread_self()) != 0 } ?? false
        let jobs = isMine ? self.pending : []
        if isMine {
            self.lender = nil
            self.pending = []
        }
        if !jobs.isEmpty { self.isWorking = true }
        unsafe pthread_mutex_unlock(self.mutex)
        let took = jobs.isEmpty ? nil : self.perform(jobs)
        unsafe pthread_mutex_lock(self.mutex)
        if let took {
            self.isWorking = false
            self.habit.note(took)
        }
        let isLeft = !self.pending.isEmpty
        if isLeft { self.habit.noteCrowd() }
        let mustWake = isLeft || self.isClosed
        unsafe pthread_mutex_unlock(self.mutex)
        if mustWake { unsafe sem_post(self.wakeUp) }
    }

    /// By whoever has set `isWorking`.
    private func perform(_ jobs: [Job]) -> Duration {
        // RocksDB would count each comparison, and nobody asks for the counts; 1 is kDisable of rocksdb/perf_level.h.
        rocksdb_set_perf_level(1)
        let start = ContinuousClock.now
        self.work?(jobs)
        return ContinuousClock.now - start
    }

    /// Jobs that nobody has taken yet.
    var waiting: Int {
        unsafe pthread_mutex_lock(self.mutex)
        defer { unsafe pthread_mutex_unlock(self.mutex) }
        return self.pending.count
    }

    /// Works off what was submitted, then ends the thread. Not to be called from it.
    func close() {
        unsafe pthread_mutex_lock(self.mutex)
        let wasClosed = self.isClosed
        self.isClosed = true
        unsafe pthread_cond_signal(self.condition)
        unsafe pthread_mutex_unlock(self.mutex)
        unsafe sem_post(self.wakeUp)
        if !wasClosed { pthread_join(self.thread, nil) }
    }

    fileprivate func loop() {
        nameThread(self.name)
        self.work = self.make?()
        self.make = nil
        var took = Duration.zero
        while let jobs = self.take(after: took) {
            took = self.perform(jobs)
            if self.pause > .zero { self.rest() }
        }
        self.work = nil
    }

    /// All that waits; nil when it was the last.
    private func take(after took: Duration) -> [Job]? {
        unsafe pthread_mutex_lock(self.mutex)
        defer { unsafe pthread_mutex_unlock(self.mutex) }
        self.isWorking = false
        self.habit.note(took)
        while self.isWorking || self.lender != nil || (self.pending.isEmpty && !self.isClosed) {
            unsafe pthread_mutex_unlock(self.mutex)
            unsafe sem_wait(self.wakeUp)
            unsafe pthread_mutex_lock(self.mutex)
        }
        self.isWorking = true
        defer { self.pending = [] }
        return self.pending.isEmpty ? nil : self.pending
    }

    /// Until the pause is over or there will be nothing more to wait for.
    private func rest() {
        var end = timespec()
        unsafe clock_gettime(CLOCK_MONOTONIC, &end)
        let (seconds, attoseconds) = self.pause.components
        let nanoseconds = end.tv_nsec + Int(attoseconds / 1_000_000_000)
        end.tv_sec += Int(seconds) + nanoseconds / 1_000_000_000
        end.tv_nsec = nanoseconds % 1_000_000_000
        unsafe pthread_mutex_lock(self.mutex)
        defer { unsafe pthread_mutex_unlock(self.mutex) }
        while !self.isClosed, unsafe pthread_cond_timedwait(self.condition, self.mutex, &end) != ETIMEDOUT {}
    }
}

/// What the work was like lately.
private struct Habit {
    /// A thread is woken in some 50 µs: of longer work that is little, and nobody should be kept by it.
    private static let briefMax = Duration.milliseconds(1)
    /// One that took long counts, but does not count for ever.
    private static let countedMax = Duration.milliseconds(100)
    /// Where others came meanwhile they will again, and a thread that is awake serves them sooner.
    private static let roundsAfterCrowd = 32

    private var usual = Habit.countedMax
    /// So often the thread works before anybody else does.
    private var rounds = 0

    var isBrief: Bool { self.usual <= Self.briefMax && self.rounds == 0 }

    mutating func note(_ took: Duration) {
        // In 64 bits: dividing a duration looks up generic types at run time.
        self.usual += .nanoseconds((min(took, Self.countedMax) - self.usual).nanoseconds / 8)
        self.rounds = max(0, self.rounds - 1)
    }

    mutating func noteCrowd() { self.rounds = max(self.rounds, Self.roundsAfterCrowd) }
}

/// For `top -H` and debuggers; pthread_setname_np(3) is a GNU extension that Swift's Glibc module does not show.
private func nameThread(_ name: String) {
    let descriptor = unsafe open("/proc/thread-self/comm", O_WRONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return }
    defer { close(descriptor) }
    let bytes = Array(name.utf8.prefix(15))
    _ = unsafe bytes.withUnsafeBytes { unsafe write(descriptor, $0.baseAddress, $0.count) }
}

/// What a C callback, which cannot be generic, can call.
private protocol Runnable { func run() }

extension Worker: Runnable { func run() { self.loop() } }
