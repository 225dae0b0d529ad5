import MeshCore
import MeshRuntime
import Synchronization
import Testing

@Suite("An executor that hands work to whoever brings it")
struct HandoffExecutorTests {
    private let loop = HandLoop()
    private let done = Numbers()
    private let time = HandTime()

    private func work(_ number: Int, _ more: @escaping @Sendable () -> Void = {}) -> @Sendable () -> Void {
        { [done] in
            done.append(number)
            more()
        }
    }

    @Test("lets it be done at once where nothing else is done, and what came of it after it, in order")
    func here() {
        let executor = HandoffExecutor(self.loop, clock: self.time.now)
        executor.executeHere(
            self.work(1) {
                executor.executeHere(self.work(2))
                executor.execute(self.work(3))
                #expect(self.done.all == [1])
            })
        #expect(self.done.all == [1, 2, 3])
        #expect(self.loop.count == 0)
    }

    @Test("leaves to the loop what is not for whoever brings it, and all that comes before the loop has done that")
    func loopOnly() {
        let executor = HandoffExecutor(self.loop, clock: self.time.now)
        executor.execute(self.work(1))
        executor.executeHere(self.work(2))
        #expect(self.done.all == [])
        self.loop.run()
        #expect(self.done.all == [1, 2])
        executor.executeHere(self.work(3))
        #expect(self.done.all == [1, 2, 3])
    }

    @Test("keeps nobody for long: the loop does the rest")
    func bounded() {
        let executor = HandoffExecutor(self.loop, clock: self.time.now)
        executor.executeHere(self.work(0) { for number in 1...20 { executor.execute(self.work(number)) } })
        #expect(1..<20 ~= self.done.all.count)
        self.loop.run()
        #expect(self.done.all == Array(0...20))
    }

    @Test("lets whoever brought work go after a long piece")
    func leaves() {
        let executor = HandoffExecutor(self.loop, clock: self.time.now)
        executor.executeHere(
            self.work(1) {
                executor.execute(self.work(2) { self.time.pass(.seconds(1)) })
                executor.execute(self.work(3))
            })
        #expect(self.done.all == [1, 2])
        self.loop.run()
        #expect(self.done.all == [1, 2, 3])
    }

    @Test("leaves work to the loop while it takes long, which one piece alone does not show")
    func long() {
        let executor = HandoffExecutor(self.loop, clock: self.time.now)
        for number in 1...3 { executor.executeHere(self.work(number) { self.time.pass(.seconds(1)) }) }
        #expect(self.done.all == [1, 2, 3])
        executor.executeHere(self.work(4))
        #expect(self.done.all == [1, 2, 3])
        self.loop.run()
        #expect(self.done.all == [1, 2, 3, 4])
        // Brief again, for long enough.
        for number in 5..<100 {
            executor.execute(self.work(number))
            self.loop.run()
        }
        executor.executeHere(self.work(100))
        #expect(self.done.all.last == 100)
    }

    @Test("does one piece at a time, whoever brings it")
    func exclusive() async {
        let executor = HandoffExecutor(ThreadLoop())
        let inside = Visitors()
        await withTaskGroup(of: Void.self) { group in
            for _ in 0..<4 {
                group.addTask {
                    for _ in 0..<1_000 {
                        await withCheckedContinuation { continuation in
                            executor.executeHere {
                                inside.visit()
                                continuation.resume()
                            }
                        }
                    }
                }
            }
        }
        #expect(inside.count == 4_000)
    }
}

/// Counts who comes, and expects nobody else to be there.
private final class Visitors: Sendable {
    private let isThere = Atomic<Bool>(false)
    private let visits = Atomic<Int>(0)
    var count: Int { self.visits.load(ordering: .relaxed) }

    func visit() {
        let wasThere = self.isThere.exchange(true, ordering: .acquiring)
        #expect(!wasThere)
        self.visits.add(1, ordering: .relaxed)
        self.isThere.store(false, ordering: .releasing)
    }
}

private final class Numbers: Sendable {
    private let numbers = Mutex<[Int]>([])
    var all: [Int] { self.numbers.withLock { $0 } }
    func append(_ number: Int) { self.numbers.withLock { $0.append(number) } }
}

/// Stands still unless it is told to go on, however busy the machine is.
private final class HandTime: Sendable {
    private let instant = Mutex(Instant(nanoseconds: 1))
    func now() -> Instant { self.instant.withLock { $0 } }
    func pass(_ duration: Duration) { self.instant.withLock { $0 = $0 + duration } }
}

/// Runs when it is told to.
private final class HandLoop: ShardExecutor {
    private let works = Mutex<[@Sendable () -> Void]>([])
    var count: Int { self.works.withLock { $0.count } }

    func execute(_ work: @escaping @Sendable () -> Void) { self.works.withLock { $0.append(work) } }
    func execute(at instant: Instant, _ work: @escaping @Sendable () -> Void) {}

    func run() {
        while let work = self.works.withLock({ $0.isEmpty ? nil : $0.removeFirst() }) { work() }
    }
}

/// A thread of its own, ended with it.
private final class ThreadLoop: ShardExecutor {
    private let thread = ThreadExecutor()
    func execute(_ work: @escaping @Sendable () -> Void) { self.thread.execute(work) }
    func execute(at instant: Instant, _ work: @escaping @Sendable () -> Void) {}
    deinit { self.thread.close() }
}
