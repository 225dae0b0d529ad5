internal import MeshCore
internal import MeshRuntime
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// The event loops on which the shards of the node run: one for the heartbeats, one for the meta group, and some for partitions.
final class ShardLoops: Sendable {
    /// Partitions cost most where they wait for the disk, which is one.
    private static let shardsMax = 4

    private let group: MultiThreadedEventLoopGroup
    private let loops: [LoopExecutor]

    var executors: [any ShardExecutor] { Array(self.loops.dropFirst()) }
    var heartbeats: any ShardExecutor { self.loops[0] }

    init() {
        let shards = min(Self.shardsMax, max(1, System.coreCount - 1))
        let group = MultiThreadedEventLoopGroup(numberOfThreads: shards + 2)
        self.group = group
        self.loops = (0..<shards + 2).map { _ in LoopExecutor(loop: group.next()) }
    }

    func close() async {
        for loop in self.loops { loop.isClosed.store(true, ordering: .relaxed) }
        try? await self.group.shutdownGracefully()
    }
}

/// An event loop as shards see it.
private final class LoopExecutor: ShardExecutor {
    /// A longer wait is several.
    private static let waitMax = Duration.seconds(3_600)

    let loop: any EventLoop
    /// Work that comes later is dropped: a loop that has shut down would print an error for each piece.
    let isClosed = Atomic(false)

    init(loop: any EventLoop) { self.loop = loop }

    func execute(_ work: @escaping @Sendable () -> Void) {
        if !self.isClosed.load(ordering: .relaxed) { self.loop.execute(work) }
    }

    func execute(at instant: Instant, _ work: @escaping @Sendable () -> Void) {
        guard !self.isClosed.load(ordering: .relaxed) else { return }
        let wait = instant - MonotonicClock.now
        guard wait > .zero else { return self.loop.execute(work) }
        guard wait <= Self.waitMax else {
            self.loop.scheduleTask(in: .hours(1)) { self.execute(at: instant, work) }
            return
        }
        self.loop.scheduleTask(in: .nanoseconds(wait.nanoseconds)) { work() }
    }
}
