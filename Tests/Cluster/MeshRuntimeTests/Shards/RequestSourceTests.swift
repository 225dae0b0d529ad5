import MeshCore
import MeshRaft
import Synchronization
import Testing

@testable import MeshRuntime

@Suite("Who takes the turn for a request")
struct RequestSourceTests {
    /// Stands for all that surrounds a driver, and notes what is asked of it.
    private final class Surroundings: ShardExecutor, GroupStorage, PeerNetwork, ShardService {
        typealias Lead = CommandLead<TallyState>

        let calls = Mutex<[String]>([])
        let microseconds = Mutex<UInt64>(1_000_000)

        var moment: Moment { Moment(now: Instant(nanoseconds: 1_000 * self.microseconds.withLock { $0 }), wall: 1) }

        private func note(_ call: String, _ work: () -> Void) {
            self.calls.withLock { $0.append(call) }
            work()
        }

        func execute(_ work: @escaping @Sendable () -> Void) { self.note("loop", work) }
        func executeHere(_ work: @escaping @Sendable () -> Void) { self.note("here", work) }
        func execute(at instant: Instant, _ work: @escaping @Sendable () -> Void) {}
        func lend(_ body: () -> Void) { self.note("disk", body) }
        func recover(done: @escaping @Sendable (Result<[RecoveredGroup], StorageError>) -> Void) {}
        func perform(_ jobs: [GroupJob], done: @escaping @Sendable ([GroupAnswer]) -> Void) {}
        func send(_ frames: [PeerFrame], to node: NodeID) -> PeerSend { .unknown }
        func perform(_ outputs: [(group: GroupID, output: Lead.Output)]) -> [ShardInput<Lead.Request>] { [] }
        func strayed(_ requests: [(group: GroupID, request: Lead.Request)]) {}
        func changed(_ roles: [ShardTurn<Lead.Request, Lead.Output>.RoleChange]) {}
        func done(_ results: [(id: UInt64, result: GroupCommandResult)]) {}
    }

    /// What each request led to. It comes so many microseconds after the one before.
    private func calls(for requests: [(after: UInt64, source: RequestSource)]) -> [[String]] {
        let around = Surroundings()
        let driver = ShardDriver<Surroundings.Lead>(
            {
                Shard(
                    node: ShardMesh.node(0), life: 1, settings: ShardSettings(),
                    makers: .init(state: { _ in TallyState() }, lead: { _, _ in CommandLead() }), seed: 1)
            }, executor: around, storage: around, network: around, service: around, clock: { around.moment },
            heartbeats: { _ in })
        return requests.map { request in
            around.microseconds.withLock { $0 += request.after }
            around.calls.withLock { $0 = [] }
            _ = driver.submit(.command(1, []), to: GroupID(1), from: request.source)
            return around.calls.withLock { $0 }
        }
    }

    @Test("only a client's thread may write to the disk")
    func sources() {
        #expect(self.calls(for: [(0, .client), (0, .reader), (0, .other)]) == [["disk", "here"], ["here"], ["loop"]])
    }

    @Test("a reader leaves a burst to the loop, and what follows it soon")
    func burst() {
        let calls = self.calls(for: [0, 500, 10, 10, 1_000, 10_000].map { ($0, .reader) })
        #expect(calls == [["here"], ["here"], ["loop"], ["loop"], ["loop"], ["here"]])
    }
}
