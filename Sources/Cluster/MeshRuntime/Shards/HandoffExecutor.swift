internal import DequeModule
public import MeshCore
internal import Synchronization

/// Has work done by whoever brings it, as long as nothing else is under way and work is brief, and by a loop otherwise.
///
/// A thread that is woken costs more than most turns of a shard: a message that is alone in its node waits for the disk and
/// for no other thread, and an idle node's heartbeats are answered by the thread that read them. Under load turns are long, or
/// overlap; then the loop has them, and who brings work goes on with its own.
public final class HandoffExecutor: ShardExecutor {
    private struct State: Sendable {
        var waiting: Deque<@Sendable () -> Void> = []
        /// Somebody works, or the loop is about to.
        var isBusy = false
        /// How long a piece of work took lately, in nanoseconds.
        var usual: Int64 = 0
    }

    /// Whoever brings work has other things to do. With 100 µs a slow machine left messages to the loop that were alone.
    private static let briefMax: Int64 = 250_000
    /// A thread that lost its core says nothing of the work.
    private static let countedMax = 4 * HandoffExecutor.briefMax
    /// Pieces of work that are done in a row, most of which came of each other.
    private static let visitMax = 8

    private let state = Mutex(State())
    private let loop: any ShardExecutor

    private let clock: @Sendable () -> Instant

    /// - Parameter clock: by which it is judged how long work takes.
    public init(_ loop: any ShardExecutor, clock: @escaping @Sendable () -> Instant = { MonotonicClock.now }) {
        self.loop = loop
        self.clock = clock
    }

    public func execute(_ work: @escaping @Sendable () -> Void) {
        let mustWake = self.state.withLock { state in
            state.waiting.append(work)
            defer { state.isBusy = true }
            return !state.isBusy
        }
        if mustWake { self.loop.execute { self.work() } }
    }

    public func execute(at instant: Instant, _ work: @escaping @Sendable () -> Void) {
        self.loop.execute(at: instant) { self.executeHere(work) }
    }

    public func executeHere(_ work: @escaping @Sendable () -> Void) {
        let isFree = self.state.withLock { state in
            guard !state.isBusy, state.usual <= Self.briefMax else { return false }
            state.isBusy = true
            return true
        }
        guard isFree else { return self.execute(work) }
        if self.perform(work) { self.work(isGuest: true) } else { self.leave() }
    }

    /// A few pieces of what waits. The loop, which has others to run as well, does the rest.
    ///
    /// - Parameter isGuest: the thread has work of its own, such as heartbeats, so it leaves after a long piece.
    private func work(isGuest: Bool = false) {
        for _ in 0..<Self.visitMax {
            guard let next = self.takeNext() else { return }
            if !self.perform(next), isGuest { return self.leave() }
        }
        self.loop.execute { self.work() }
    }

    /// Hands what waits to the loop.
    private func leave() {
        let isLeft = self.state.withLock { state in
            state.isBusy = !state.waiting.isEmpty
            return state.isBusy
        }
        if isLeft { self.loop.execute { self.work() } }
    }

    /// Nil: nothing is left, and the next to bring work is free to do it.
    private func takeNext() -> (@Sendable () -> Void)? {
        self.state.withLock { state in
            let next = state.waiting.popFirst()
            if next == nil { state.isBusy = false }
            return next
        }
    }

    /// False if it took long.
    private func perform(_ work: () -> Void) -> Bool {
        let start = self.clock()
        work()
        let took = min((self.clock() - start).nanoseconds, Self.countedMax)
        // One that took long does not say much, and a few do.
        self.state.withLock { $0.usual += (took - $0.usual) / 8 }
        return took < Self.countedMax
    }
}
