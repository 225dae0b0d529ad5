import HeapModule
import MeshCore
@_spi(ExperimentalCustomExecutors) @_spi(ExperimentalScheduling) import _Concurrency

/// Runs every task of the program on one thread, in virtual time and in an order that the seed decides.
///
/// It replaces Swift's default executor and the C library's clocks, so the engine runs unchanged. The classes of this
/// program are `@unchecked Sendable` because there is no second thread.
final class Scheduler: TaskExecutor, SchedulingExecutor, ExecutorFactory, @unchecked Sendable {
    private struct Event: Comparable {
        var time: Int64
        var number: Int

        static func < (left: Event, right: Event) -> Bool {
            left.time != right.time ? left.time < right.time : left.number < right.number
        }
    }

    static let shared = Scheduler()
    static var defaultExecutor: any TaskExecutor { self.shared }
    static var mainExecutor: any MainExecutor { PlatformExecutorFactory.mainExecutor }

    private var random = RandomSource(seed: 0)
    private var events = Heap<Event>()
    private var actions: [(node: SimulatedNode?, run: () -> Void)?] = []
    /// In microseconds.
    private(set) var now: Int64 = 0
    /// The agreed time at the start, in milliseconds since 1970.
    var epoch: Int64 = 0
    /// The node whose code is executing. The tasks that it starts or wakes belong to it too.
    private(set) var current: SimulatedNode?

    var asSchedulingExecutor: (any SchedulingExecutor)? { self }
    var wall: Int64 { self.epoch + self.now / 1_000 }
    var eventCount: Int { self.actions.count }

    static func install() { _createExecutors(factory: Scheduler.self) }

    func reset(seed: UInt64) {
        (self.random, self.actions, self.now, self.epoch) = (RandomSource(seed: seed), [], 0, 1_800_000_000_000)
    }

    func draw(_ range: ClosedRange<Int>) -> Int {
        range.lowerBound + Int(self.random.next() >> 1) % (range.upperBound - range.lowerBound + 1)
    }

    func chance(_ percent: Int) -> Bool { self.draw(0...99) < percent }
    func pick<Value>(_ values: [Value]) -> Value { values[self.draw(0...values.count - 1)] }

    /// An action of a frozen node waits until that thaws.
    func after(_ milliseconds: Int, on node: SimulatedNode? = nil, _ action: @escaping () -> Void) {
        self.add(at: self.now + 1_000 * Int64(max(0, milliseconds)), on: node, action)
    }

    /// Returns false if nothing is left to do.
    func step() -> Bool {
        guard let event = self.events.popMin(), let (node, run) = self.actions[event.number].take() else {
            return false
        }
        self.now = event.time
        if let node, node.isFrozen {
            self.add(at: node.thaw + Int64(self.draw(0...5_000)), on: node, run)
        } else {
            self.current = node
            run()
            self.current = nil
        }
        return true
    }

    private func add(at time: Int64, on node: SimulatedNode?, _ action: @escaping () -> Void) {
        self.events.insert(Event(time: time + Int64(self.random.next() & 127) + 1, number: self.actions.count))
        self.actions.append((node, action))
    }

    private func add(_ job: UnownedJob, after microseconds: Int64) {
        // The executor lives as long as the program, and runs each job once.
        self.add(at: self.now + microseconds, on: self.current) {
            unsafe job.runSynchronously(on: self.asUnownedTaskExecutor())
        }
    }

    func enqueue(_ job: consuming ExecutorJob) { self.add(UnownedJob(job), after: 0) }

    func enqueue<C: Clock>(_ job: consuming ExecutorJob, after delay: C.Duration, tolerance: C.Duration?, clock: C) {
        guard let delay = delay as? Duration else { preconditionFailure("the engine sleeps by \(C.self)") }
        self.add(UnownedJob(job), after: max(0, delay.nanoseconds / 1_000))
    }
}

/// The dynamic linker prefers this to the C library's function. `time` is a `timespec`: two 64-bit numbers.
@_cdecl("clock_gettime")
public func virtualTime(_ clock: Int32, _ time: UnsafeMutablePointer<Int64>) -> Int32 {
    let (scheduler, isWall) = (Scheduler.shared, clock == 0)
    let node = scheduler.current
    let microseconds = scheduler.now + 1_000 * (isWall ? scheduler.epoch + (node?.skew ?? 0) : node?.bootTime ?? 0)
    unsafe time[0] = microseconds / 1_000_000
    unsafe time[1] = microseconds % 1_000_000 * 1_000
    return 0
}
