internal import DequeModule
internal import Glibc
internal import HeapModule
internal import MeshCore
internal import NIOCore
internal import Synchronization
@_spi(ExperimentalCustomExecutors) @_spi(ExperimentalScheduling) internal import _Concurrency

/// The threads that run the daemon's tasks, in place of Dispatch's.
///
/// Dispatch wakes a thread for nearly every job, although the job that enqueued it usually ends microseconds later.
/// Here a job waits for a thread that is already running. Another is woken only when the queue falls behind, so load
/// spreads over all cores. A watcher does the same for jobs behind one that is slow or blocks, and keeps the timers.
final class TaskPool: TaskExecutor, SchedulingExecutor, ExecutorFactory {
    private struct Timer: Comparable {
        var due: Int64
        var job: UnownedJob

        static func < (left: Timer, right: Timer) -> Bool { left.due < right.due }
        static func == (left: Timer, right: Timer) -> Bool { left.due == right.due }
    }

    /// Times are nanoseconds since `origin`.
    private struct State {
        /// Has no limit of its own, since a task has at most one job.
        var jobs: Deque<(job: UnownedJob, since: Int64)> = []
        var timers = Heap<Timer>()
        /// The last one is woken first, because its caches are warm.
        var idle: [Sleeper] = []
        var running = 0
        /// A thread was woken and has not looked at the queue yet.
        var isWaking = false
        var lastTake: Int64 = 0
        /// When the watcher wakes next.
        var nextWatch: Int64 = 0
        /// A job was left to the running threads since the watcher's last look.
        var hasDeferred = false

        /// True if the watcher must be woken, because it would look too late.
        mutating func leaveToWatcher(at now: Int64) -> Bool {
            self.hasDeferred = true
            guard self.nextWatch > now + 2 * TaskPool.watchPeriod else { return false }
            self.nextWatch = now
            return true
        }
    }

    /// What to do once the lock is released.
    private struct Wakes {
        var thread: Sleeper?
        var startsThread = false
        var watcher = false
    }

    /// How long a job waits for a running thread while a core is free.
    private static let waitMax: Int64 = 200_000
    /// The watcher's period. If no job was taken for so long, the running threads count as blocked.
    private static let watchPeriod: Int64 = 4_000_000
    /// The watcher's own clock stops while the machine is suspended.
    private static let watchPauseMax: Int64 = 1_000_000_000
    /// Threads beyond the number of cores, for the time that others are blocked.
    private static let spareThreadsMax = 64

    private static let shared = TaskPool()
    static var defaultExecutor: any TaskExecutor { self.shared }
    static var mainExecutor: any MainExecutor { PlatformExecutorFactory.mainExecutor }

    private let state = Mutex(State())
    private let watcher = Sleeper()
    private let cores = System.coreCount
    private let origin = ContinuousClock.now

    var asSchedulingExecutor: (any SchedulingExecutor)? { self }
    private var now: Int64 { (ContinuousClock.now - self.origin).nanoseconds }

    /// Call it once, while the process has only one task.
    static func install() {
        startThread { self.shared.watch() }
        _createExecutors(factory: TaskPool.self)
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let (job, now) = (UnownedJob(job), self.now)
        self.perform(
            self.state.withLock { state in
                state.jobs.append((job, now))
                return self.wakes(&state, at: now)
            })
    }

    func enqueue<C: Clock>(_ job: consuming ExecutorJob, after delay: C.Duration, tolerance: C.Duration?, clock: C) {
        guard let delay = delay as? Duration else { preconditionFailure("a task sleeps by \(C.self)") }
        guard delay > .zero else { return self.enqueue(job) }
        let length = min(delay, .seconds(100 * 365 * 86_400)).nanoseconds
        // Timers fire together, late by at most a 64th or 17 ms. Most are timeouts that were cancelled long before.
        let grain = Int64(1) << min(24, max(0, 57 - length.leadingZeroBitCount))
        let timer = Timer(due: (self.now + length + grain) & ~(grain - 1), job: UnownedJob(job))
        let isFirst = self.state.withLock { state in
            state.timers.insert(timer)
            defer { state.nextWatch = min(state.nextWatch, timer.due) }
            return timer.due < state.nextWatch
        }
        if isFirst { self.watcher.wake() }
    }

    /// Makes sure that the first job is taken: by a further thread, or by a running one under the watcher's eyes.
    private func wakes(_ state: inout State, at now: Int64) -> Wakes {
        guard let first = state.jobs.first, !state.isWaking else { return Wakes() }
        let isBehind =
            state.running < self.cores
            ? state.running == 0 || now - min(first.since, state.lastTake) > Self.waitMax
            : now - state.lastTake >= Self.watchPeriod && state.running < self.cores + Self.spareThreadsMax
        guard isBehind else { return Wakes(watcher: state.leaveToWatcher(at: now)) }
        (state.running, state.isWaking) = (state.running + 1, true)
        let thread = state.idle.popLast()
        return Wakes(thread: thread, startsThread: thread == nil)
    }

    private func perform(_ wakes: Wakes) {
        wakes.thread?.wake()
        if wakes.watcher { self.watcher.wake() }
        guard wakes.startsThread, !tryStartThread({ self.work() }) else { return }
        // The limit on processes is reached. The watcher tries again.
        let isUnwatched = self.state.withLock { state in
            (state.running, state.isWaking) = (state.running - 1, false)
            return state.leaveToWatcher(at: self.now)
        }
        if isUnwatched { self.watcher.wake() }
    }

    private func work() {
        let sleeper = Sleeper()
        // The runtime's value for "no actor" is two zeros. Under any other, each `@concurrent` call would be a new job.
        let noActor = unsafe unsafeBitCast((0, 0), to: UnownedSerialExecutor.self)
        var wasWoken = true
        while true {
            let now = self.now
            let (job, wakes) = self.state.withLock { state -> (UnownedJob?, Wakes) in
                if wasWoken { state.isWaking = false }
                guard let job = state.jobs.popFirst()?.job else {
                    state.running -= 1
                    state.idle.append(sleeper)
                    return (nil, Wakes())
                }
                state.lastTake = now
                return (job, self.wakes(&state, at: now))
            }
            self.perform(wakes)
            wasWoken = job == nil
            // Each job leaves the queue once.
            if let job { unsafe job.runSynchronously(on: noActor) } else { sleeper.sleep() }
        }
    }

    private func watch() {
        while true {
            let now = self.now
            let (wakes, next) = self.state.withLock { state in
                while let timer = state.timers.min, timer.due <= now {
                    state.jobs.append((state.timers.removeMin().job, now))
                }
                state.nextWatch = now
                let wakes = self.wakes(&state, at: now)
                let pause = exchange(&state.hasDeferred, with: false) ? Self.watchPeriod : Self.watchPauseMax
                state.nextWatch = min(now + pause, state.timers.min?.due ?? .max)
                return (wakes, state.nextWatch)
            }
            self.perform(wakes)
            self.watcher.sleep(nanoseconds: next - now)
        }
    }
}
