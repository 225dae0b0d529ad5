import MeshCore
import MeshRaft
import MeshRuntime
import Synchronization
import Testing

@Suite("The driver of a node's heartbeats")
struct HeartbeatDriverTests {
    private static let peer = NodeID(high: 0, low: 2)

    /// Alarms that two heartbeats want, in milliseconds from the first.
    private func alarms(answering: Bool) -> [Int64] {
        let loop = AlarmLoop()
        let shard = HeartbeatAnswers(isOn: answering)
        let hub = HeartbeatDriver(
            HeartbeatHub(boot: 1, shards: [ShardID(1)], shardOf: { _ in ShardID(1) }), executor: loop,
            network: NoPeers(), clock: { Moment(now: loop.now, wall: 0) }, ask: shard.ask)
        shard.connect(hub)
        let start = loop.now
        hub.submit(.shard(ShardID(1), .neighbours([Self.peer])))
        loop.run()
        loop.pass(.milliseconds(200))
        return loop.alarms.map { ($0 - start).nanoseconds / 1_000_000 }
    }

    @Test("wants no alarm for shards that answer at once, and one for those that do not")
    func waitLimit() {
        #expect(self.alarms(answering: true) == [0, 200, 400])
        #expect(self.alarms(answering: false).contains(30))
    }
}

/// The shard's part: it leads nothing.
private final class HeartbeatAnswers: Sendable {
    private let hub = Mutex<HeartbeatDriver?>(nil)
    private let isOn: Bool

    init(isOn: Bool) { self.isOn = isOn }

    func connect(_ hub: HeartbeatDriver) { self.hub.withLock { $0 = hub } }

    func ask(_ shard: ShardID, _ questions: [HeartbeatQuestion]) {
        guard self.isOn, let hub = self.hub.withLock({ $0 }) else { return }
        for case .contribute(let node, let stamp) in questions {
            hub.submit(.shard(shard, .contribution(to: node, stamp: stamp, awake: [], asleep: ClaimHash())))
        }
    }
}

private struct NoPeers: PeerNetwork {
    func send(_ frames: [PeerFrame], to node: NodeID) -> PeerSend { .unknown }
}

/// Its time passes by hand, and with it what is due.
private final class AlarmLoop: ShardExecutor {
    private struct State: Sendable {
        var now = Instant(nanoseconds: 1_000_000_000)
        var works: [@Sendable () -> Void] = []
        var due: [(instant: Instant, work: @Sendable () -> Void)] = []
        var alarms: [Instant] = []
    }

    private let state = Mutex(State())

    var now: Instant { self.state.withLock { $0.now } }
    /// All that were ever wanted.
    var alarms: [Instant] { self.state.withLock { $0.alarms } }

    func execute(_ work: @escaping @Sendable () -> Void) { self.state.withLock { $0.works.append(work) } }

    func execute(at instant: Instant, _ work: @escaping @Sendable () -> Void) {
        self.state.withLock {
            $0.alarms.append(instant)
            $0.due.append((instant, work))
        }
    }

    func pass(_ duration: Duration) {
        self.state.withLock { $0.now = $0.now + duration }
        self.run()
    }

    /// Until nothing is left that is due.
    func run() {
        while let work = self.next() { work() }
    }

    private func next() -> (@Sendable () -> Void)? {
        self.state.withLock { state in
            if !state.works.isEmpty { return state.works.removeFirst() }
            guard let place = state.due.firstIndex(where: { $0.instant <= state.now }) else { return nil }
            return state.due.remove(at: place).work
        }
    }
}
