import MeshCore
import MeshRaft
import MeshRuntime
import Testing

/// What becomes of requests between an election and the no-op of the new leader.
@Suite("A shard whose leader was just elected")
struct EarlyRequestTests {
    private static let group = ShardTests.group
    private let shard = Shard<FrankLead>(
        node: ShardMesh.node(0), life: 1, settings: ShardSettings(),
        makers: .init(state: { _ in TallyState() }, lead: { _, _ in FrankLead() }), seed: 1)
    private var disk = MemoryGroups()
    private var now = Instant(nanoseconds: 1_000_000_000)
    /// What the disk has done and not said.
    private var answers: [GroupAnswer] = []
    private var outputs: [FrankLead.Output] = []

    private mutating func turn(_ inputs: ShardInput<UInt64>...) {
        let moment = Moment(now: self.now, wall: 1)
        for input in inputs { self.shard.step(input, at: moment) }
        let turn = self.shard.finish(at: moment)
        self.outputs += turn.outputs.map(\.output)
        self.answers += self.disk.perform(turn.jobs)
    }

    private mutating func answer() {
        let answers = self.answers
        self.answers = []
        self.turn(.answers(answers))
    }

    /// Until it leads; its no-op is not on the disk then. A request comes.
    init() throws {
        self.turn(.command(1, Self.group, .create(ShardTests.incarnation)))
        for _ in 0..<100 where self.shard.raft(of: Self.group)?.role != .leader {
            self.now = self.now + .milliseconds(10)
            self.answer()
            if self.shard.raft(of: Self.group)?.role != .leader { self.turn(.wake) }
        }
        let raft = try #require(self.shard.raft(of: Self.group))
        try #require(raft.role == .leader && !raft.isReady)
        self.turn(.request(Self.group, 7))
        #expect(self.outputs.isEmpty)
    }

    @Test("serves them when it is ready") mutating func ready() {
        for _ in 0..<10 where self.outputs.isEmpty { self.answer() }
        #expect(self.outputs == [.served(7)])
    }

    @Test("sends them away when it leads no longer") mutating func deposed() {
        // Added by an entry that this one does not have.
        let other = ReplicaID(node: ShardMesh.node(5), addedAt: 9)
        let vote = VoteRequest(
            isPreVote: false, isTransfer: true, term: 99, last: LogPosition(index: 99, term: 98), round: 1,
            vouchedLife: 0)
        let message = RaftMessage(
            group: Self.group, incarnation: ShardTests.incarnation, from: other,
            to: ReplicaID(node: ShardMesh.node(0), addedAt: 0), term: 99, body: .voteRequest(vote))
        self.turn(.messages([message], from: other.node))
        #expect(self.outputs == [.sentAway(7)])
    }

    @Test("sends them away when its node stops") mutating func stopped() {
        self.turn(.stop)
        #expect(self.outputs == [.sentAway(7)])
    }
}

/// Says of each request whether it could serve it.
private struct FrankLead: GroupLead {
    typealias State = TallyState
    enum Output: Hashable, Sendable {
        case served(UInt64)
        case sentAway(UInt64)
    }

    var nextWake: Instant { .distantFuture }

    mutating func step(
        _ input: LeadInput<UInt64?, UInt64>, over state: TallyState, in context: LeadContext,
        into effects: inout LeadEffects<Output>
    ) {
        guard case .request(let number) = input else { return }
        effects.put(context.isLeading ? .served(number) : .sentAway(number))
    }

    mutating func flush(over state: TallyState, in context: LeadContext, into effects: inout LeadEffects<Output>) {}
}
