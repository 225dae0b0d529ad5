import MeshCore
import MeshMailboxes
import MeshRaft
import MeshRuntime
import Synchronization
import Testing

@Suite("What waits for a driven shard")
struct ShardDriverLimitsTests {
    typealias Driver = ShardDriver<CommandLead<TallyState>>

    @Test("has an end; an answer that the shard waits for is taken all the same")
    func owedAnswer() {
        let group = GroupID(1)
        let executor = HandExecutor()
        let service = FloodingService(group)
        var limits = Driver.Limits()
        limits.requestsMax = 2
        let driver = Driver(
            {
                Shard(
                    node: ShardMesh.node(0), life: 1, settings: ShardSettings(),
                    makers: .init(state: { _ in TallyState() }, lead: { _, _ in CommandLead() }), seed: 1)
            }, executor: executor, storage: SilentStorage(), network: NoNetwork(), service: service, limits: limits,
            clock: { Moment(now: Instant(nanoseconds: 1_000_000_000), wall: 1) }, heartbeats: { _ in })
        service.flood { driver.submit(.request(group, .command($0, []))) }
        // Its disk never answers, so it does not lead, and refuses whatever it is asked.
        driver.submit(.command(1, group, .create(GroupIncarnation(counter: 1, id: 1))))
        driver.submit(.request(group, .command(FloodingService.first, [])))
        executor.run()
        #expect(driver.droppedCount == 1)
        #expect(service.refused.contains(FloodingService.owed))
    }

    @Test("is worked off in turns that end, so that the disk has some of it soon")
    func turnsEnd() {
        let executor = HandExecutor()
        let storage = CountingStorage()
        let driver = Driver(
            {
                Shard(
                    node: ShardMesh.node(0), life: 1, settings: ShardSettings(),
                    makers: .init(state: { _ in TallyState() }, lead: { _, _ in CommandLead() }), seed: 1)
            }, executor: executor, storage: storage, network: NoNetwork(), service: FloodingService(GroupID(1)),
            clock: { Moment(now: Instant(nanoseconds: 1_000_000_000), wall: 1) }, heartbeats: { _ in })
        for group in 0..<100 as Range<UInt32> {
            let incarnation = GroupIncarnation(counter: 1, id: 1)
            driver.submit(.command(UInt64(group), GroupID(group), .create(incarnation)))
        }
        executor.runOnce()
        #expect(storage.created == 50)
        // What comes meanwhile waits behind the rest, and is not forgotten.
        driver.submit(.command(100, GroupID(100), .create(GroupIncarnation(counter: 1, id: 1))))
        executor.run()
        #expect(storage.created == 101)
    }

    @Test("does not hold up heartbeats and votes, and only the latest heartbeat of a node is worked on")
    func urgent() {
        let (executor, peer, incarnation) = (HandExecutor(), ShardMesh.node(1), GroupIncarnation(counter: 1, id: 1))
        let renewals = Mutex<[UInt64]>([])
        let driver = Driver(
            {
                Shard(
                    node: ShardMesh.node(0), life: 1, settings: ShardSettings(),
                    makers: .init(state: { _ in TallyState() }, lead: { _, _ in CommandLead() }), seed: 1)
            }, executor: executor, storage: SilentStorage(), network: NoNetwork(), service: FloodingService(GroupID(1)),
            clock: { Moment(now: Instant(nanoseconds: 1_000_000_000), wall: 1) },
            heartbeats: { part in
                if case .renewal(_, let stamp, _, _, _) = part { renewals.withLock { $0.append(stamp.nanoseconds) } }
            })
        for id in 100..<1_100 as Range<UInt64> { driver.submit(.request(GroupID(1), .command(id, []))) }
        executor.runOnce()
        for stamp in 1...3 as ClosedRange<UInt64> {
            driver.submit(.heartbeats([.renew(by: peer, stamp: Instant(nanoseconds: stamp), [], wall: 1)]))
        }
        let request = VoteRequest(isPreVote: true, isTransfer: false, term: 1, last: .zero, round: 1, vouchedLife: 0)
        let messages = [.timeoutNow, .voteRequest(request)].map { (body: RaftMessage.Body) in
            RaftMessage(
                group: GroupID(1), incarnation: incarnation, from: ReplicaID(node: peer, addedAt: 0),
                to: ReplicaID(node: ShardMesh.node(0), addedAt: 0), term: 1, body: body)
        }
        driver.submit(.messages(messages, from: peer))
        executor.runOnce()
        #expect(renewals.withLock { $0 } == [3])
        #expect(driver.inspect { $0.counters.messagesReceived } == 1)
        executor.run()
        #expect(driver.inspect { $0.counters.messagesReceived } == 2)
    }

    @Test("hears of damage that somebody finds who reads beside it")
    func damageBeside() {
        let (group, executor) = (GroupID(1), HandExecutor())
        let driver = Driver(
            {
                Shard(
                    node: ShardMesh.node(0), life: 1, settings: ShardSettings(),
                    makers: .init(state: { _ in TallyState() }, lead: { _, _ in CommandLead() }), seed: 1)
            }, executor: executor, storage: RottenStorage(), network: NoNetwork(), service: FloodingService(group),
            clock: { Moment(now: Instant(nanoseconds: 1_000_000_000), wall: 1) }, heartbeats: { _ in })
        driver.submit(.command(1, group, .create(GroupIncarnation(counter: 1, id: 1))))
        executor.run()
        #expect(driver.inspect { $0.status.map(\.condition) } == [.running])
        driver.read([.key(RottenStorage.key)], of: group) { _ in }
        executor.run()
        #expect(driver.inspect { $0.status.map(\.condition) } == [.damaged("\(RottenStorage.error)")])
    }

    @Test("is refused if it can come again, and taken if it is said only once")
    func onlyOnce() {
        let executor = HandExecutor()
        var limits = ShardDriver<SelectiveLead>.Limits()
        limits.requestsMax = 1
        #expect(PartitionLead.mayRefuse(.openSession(Requester(node: nil, number: 1))))
        for request in [.resume, .drain(by: Instant(nanoseconds: 1)), .kindsChanged] as [PartitionRequest] {
            #expect(!PartitionLead.mayRefuse(request))
        }
        let driver = ShardDriver<SelectiveLead>(
            {
                Shard(
                    node: ShardMesh.node(0), life: 1, settings: ShardSettings(),
                    makers: .init(state: { _ in TallyState() }, lead: { _, _ in SelectiveLead() }), seed: 1)
            }, executor: executor, storage: SilentStorage(), network: NoNetwork(), service: IdleService(),
            limits: limits,
            clock: { Moment(now: Instant(nanoseconds: 1_000_000_000), wall: 1) }, heartbeats: { _ in })
        let offers = [true, true, false, false].map { driver.submit(.request(GroupID(1), $0)) }
        #expect(offers.map { if case .taken = $0 { true } else { false } } == [true, false, true, true])
        #expect(driver.droppedCount == 1)
    }
}

/// Whose requests say themselves whether they can be refused.
private struct SelectiveLead: GroupLead {
    typealias State = TallyState
    typealias Output = Never

    var nextWake: Instant { .distantFuture }

    mutating func step(
        _ input: LeadInput<UInt64?, Bool>, over state: TallyState, in context: LeadContext,
        into effects: inout LeadEffects<Never>
    ) {}
    mutating func flush(over state: TallyState, in context: LeadContext, into effects: inout LeadEffects<Never>) {}
    static func mayRefuse(_ request: Bool) -> Bool { request }
}

private struct IdleService: ShardService {
    func perform(_ outputs: [(group: GroupID, output: Never)]) -> [ShardInput<Bool>] { [] }
    func strayed(_ requests: [(group: GroupID, request: Bool)]) {}
    func changed(_ roles: [ShardTurn<Bool, Never>.RoleChange]) {}
    func done(_ results: [(id: UInt64, result: GroupCommandResult)]) {}
}

/// Runs what is due when it is told to.
private final class HandExecutor: ShardExecutor {
    private let works = Mutex<[@Sendable () -> Void]>([])

    func execute(_ work: @escaping @Sendable () -> Void) { self.works.withLock { $0.append(work) } }
    /// Time stands still.
    func execute(at instant: Instant, _ work: @escaping @Sendable () -> Void) {}

    func runOnce() { self.works.withLock { $0.isEmpty ? nil : $0.removeFirst() }?() }

    func run() {
        while let work = self.works.withLock({ $0.isEmpty ? nil : $0.removeFirst() }) { work() }
    }
}

private struct SilentStorage: GroupStorage {
    func recover(done: @escaping @Sendable (Result<[RecoveredGroup], StorageError>) -> Void) {}
    func perform(_ jobs: [GroupJob], done: @escaping @Sendable ([GroupAnswer]) -> Void) {}
}

/// One key cannot be read; nothing else is answered.
private struct RottenStorage: GroupStorage {
    static let key: [UInt8] = [13]
    static let error = StorageError(.corrupt, operation: "read", detail: "it has rotted")

    func recover(done: @escaping @Sendable (Result<[RecoveredGroup], StorageError>) -> Void) {}

    func perform(_ jobs: [GroupJob], done: @escaping @Sendable ([GroupAnswer]) -> Void) {
        for job in jobs {
            if case .read(_, [.key(Self.key)]) = job.work { done([GroupAnswer(job.group, .damaged(Self.error))]) }
        }
    }
}

/// Counts the groups that are begun.
private final class CountingStorage: GroupStorage {
    private let count = Mutex(0)
    var created: Int { self.count.withLock { $0 } }

    func recover(done: @escaping @Sendable (Result<[RecoveredGroup], StorageError>) -> Void) {}

    func perform(_ jobs: [GroupJob], done: @escaping @Sendable ([GroupAnswer]) -> Void) {
        let created = jobs.count { if case .create = $0.work { true } else { false } }
        self.count.withLock { $0 += created }
    }
}

private struct NoNetwork: PeerNetwork {
    func send(_ frames: [PeerFrame], to node: NodeID) -> PeerSend { .unknown }
}

/// When it hears of the first request, it fills the inbox of the shard, and then gives an answer.
private final class FloodingService: ShardService {
    typealias Request = CommandLead<TallyState>.Request
    typealias Output = CommandLead<TallyState>.Output

    static let first: UInt64 = 10
    static let owed: UInt64 = 99

    private struct State: Sendable {
        var refused: Set<UInt64> = []
        var submit: @Sendable (UInt64) -> Driver.Offer = { _ in .full }
    }

    private let group: GroupID
    private let state = Mutex(State())

    typealias Driver = ShardDriverLimitsTests.Driver

    init(_ group: GroupID) { self.group = group }

    var refused: Set<UInt64> { self.state.withLock { $0.refused } }

    func flood(_ submit: @escaping @Sendable (UInt64) -> Driver.Offer) { self.state.withLock { $0.submit = submit } }

    func perform(_ outputs: [(group: GroupID, output: Output)]) -> [ShardInput<Request>] {
        var isFirst = false
        for case .refused(let id, _) in outputs.map(\.output) {
            isFirst = isFirst || id == Self.first
            self.state.withLock { _ = $0.refused.insert(id) }
        }
        guard isFirst else { return [] }
        let submit = self.state.withLock { $0.submit }
        var id = Self.first + 1
        while case .taken = submit(id) { id += 1 }
        return [.request(self.group, .command(Self.owed, []))]
    }

    func strayed(_ requests: [(group: GroupID, request: Request)]) {}
    func changed(_ roles: [ShardTurn<Request, Output>.RoleChange]) {}
    func done(_ results: [(id: UInt64, result: GroupCommandResult)]) {}
}
