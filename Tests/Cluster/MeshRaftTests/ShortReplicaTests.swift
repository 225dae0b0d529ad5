import MeshRaft
import Testing

@Suite("A replica whose disk lost something")
struct ShortReplicaTests {
    /// Replica 1, with one entry, though the watermark says three.
    private func short(of voters: Int = 3, life: UInt64 = 2) -> TestGroup {
        var group = TestGroup(voters)
        var log = RaftLog(base: .zero, tailBytesMax: 1 << 20)
        log.recover(LogPosition(index: 1, term: 1), bytes: 25)
        let recovered = RecoveredReplica(
            group: TestGroup.group, incarnation: TestGroup.incarnation, id: TestGroup.id(1),
            state: HardState(term: 1), log: log,
            history: ReplicaHistory(.init(index: 0, replicas: group.rafts[0].replicas)), applied: 0, lost: 3)
        group.rafts[1] = Raft(recovered, life: life, settings: RaftSettings(), seed: 3, at: group.now)
        group.pass(.seconds(1))
        return group
    }

    private let ahead = LogPosition(index: 9, term: 9)

    @Test("writes that down before anything else")
    func writes() throws {
        var group = self.short()
        group.step(1, .wake)
        let first = try #require(group.log[1].first)
        guard case .write(let write) = first else {
            Issue.record("\(first)")
            return
        }
        #expect(write.state?.shortfall?.acknowledged == 3)
    }

    @Test("never campaigns, and votes only for a candidate that vouches for this very life")
    func votes() {
        var group = self.short()
        group.step(1, .wake)
        group.cut = [0, 2]
        group.run(for: .seconds(3))
        #expect(group.rafts[1].role == .follower)
        for (life, granted) in [(UInt64(0), false), (1, false), (2, true)] {
            group.clear()
            let request = group.voteRequest(term: 20, last: self.ahead, life: life)
            group.step(1, .received(group.message(request, from: 0, to: 1, term: 20)))
            #expect(group.sent(1).map(\.granted) == [granted], "life \(life)")
        }
    }

    @Test("says so, and counts again when it holds what it once acknowledged")
    func acknowledgements() throws {
        var group = self.short()
        let entries = [entry(2, 1), entry(3, 2)]
        var isShort: [Bool] = []
        for (previous, batch) in [
            (LogPosition(index: 1, term: 1), [entries[0]]), (LogPosition(index: 2, term: 1), [entries[1]]),
            (LogPosition(index: 3, term: 2), []),
        ] {
            group.clear()
            let append = group.append(after: previous, batch, commit: 2)
            group.step(1, .received(group.message(append, from: 0, to: 1, term: 2)))
            if case .appendResponse(let response) = try #require(group.sent(1).last).body {
                isShort.append(response.isShort)
            }
        }
        #expect(isShort == [true, true, false])
    }

    @Test("is found out by a leader that knows better")
    func leaderKnows() throws {
        var group = TestGroup(3)
        let append = group.append(after: LogPosition(index: 5, term: 1), acknowledged: 5)
        group.step(1, .received(group.message(append, from: 0, to: 1, term: 1)))
        #expect(group.rafts[1].shortfall?.acknowledged == 5)
    }

    @Test("is worth a vote when all others were heard after it said so")
    func vouched() {
        // Of two voters the other one has everything that was ever committed.
        var two = self.short(of: 2)
        let entries = [entry(1, 1), entry(2, 1), entry(3, 1)]
        two.step(0, .received(two.message(two.append(after: .zero, entries), from: 1, to: 0, term: 1)))
        two.run(for: .seconds(3))
        #expect(two.leaders == [0])
    }

    @Test("remembers the term of the watermark, though not its vote: no earlier leader makes up for what was lost")
    func staleLeader() {
        var state = HardState(term: 1, vote: TestGroup.id(0))
        state.remember(1)
        #expect(state.vote == TestGroup.id(0))
        state.remember(3)
        #expect(state == HardState(term: 3))
        #expect(state.acknowledged(by: LogPosition(index: 7, term: 2)) == 0, "the leader of term 3 has no such promise")
        #expect(state.acknowledged(by: LogPosition(index: 7, term: 3)) == 7)
        // Leader 0 of term 1 was followed by another, and has not heard of it.
        var group = TestGroup(3)
        let recovered = RecoveredReplica(
            group: TestGroup.group, incarnation: TestGroup.incarnation, id: TestGroup.id(1), state: state,
            log: RaftLog(base: .zero, tailBytesMax: 1 << 20),
            history: ReplicaHistory(.init(index: 0, replicas: group.rafts[0].replicas)), applied: 0, lost: 1)
        group.rafts[1] = Raft(recovered, life: 2, settings: RaftSettings(), seed: 3, at: group.now)
        group.step(1, .received(group.message(group.append(after: .zero, [entry(1, 1)]), from: 0, to: 1, term: 1)))
        #expect(group.rafts[1].log.last == .zero)
        #expect(group.rafts[1].shortfall != nil)
    }

    @Test("is a voter like any other once it has caught up: the group outlives its leader")
    func whole() {
        var group = TestGroup(3)
        group.elect(0)
        group.propose(0, 3)
        group.run(for: .seconds(1))
        self.loseAll(&group, of: 4, life: 2)
        group.propose(0)
        group.run(for: .seconds(2))
        #expect(group.rafts[1].shortfall == nil)
        #expect(group.rafts[1].vote == TestGroup.id(0), "whom it voted for is lost, and nobody else leads in this term")
        group.cut = [0]
        for place in [1, 2] { group.step(place, .peer(.silent(TestGroup.node(0)))) }
        group.run(for: .seconds(3))
        #expect(group.leaders.contains(1) || group.leaders.contains(2))
    }

    /// Replica 1 with an empty disk that once held up to `lost`.
    private func loseAll(_ group: inout TestGroup, of lost: LogIndex, life: UInt64) {
        let recovered = RecoveredReplica(
            group: TestGroup.group, incarnation: TestGroup.incarnation, id: TestGroup.id(1),
            state: HardState(term: group.rafts[0].term), log: RaftLog(base: .zero, tailBytesMax: 1 << 20),
            history: ReplicaHistory(.init(index: 0, replicas: group.rafts[0].replicas)), applied: 0, lost: lost)
        group.rafts[1] = Raft(recovered, life: life, settings: RaftSettings(), seed: 3, at: group.now)
    }

    @Test("does not take what is left of its log for what its leader knows it acknowledged", arguments: [nil, 0])
    func leftovers(lost: LogIndex?) {
        var group = TestGroup(3)
        var log = RaftLog(base: .zero, tailBytesMax: 1 << 20)
        for index in 1...5 { log.recover(LogPosition(index: LogIndex(index), term: 1), bytes: 25) }
        let recovered = RecoveredReplica(
            group: TestGroup.group, incarnation: TestGroup.incarnation, id: TestGroup.id(1),
            state: HardState(term: 2), log: log,
            history: ReplicaHistory(.init(index: 0, replicas: group.rafts[0].replicas)), applied: 0, lost: lost)
        group.rafts[1] = Raft(recovered, life: 2, settings: RaftSettings(), seed: 3, at: group.now)
        let isShort = { (append: RaftMessage.Body) in
            group.step(1, .received(group.message(append, from: 0, to: 1, term: 2)))
            return group.rafts[1].shortfall != nil
        }
        // Entries 3 to 5 were of term 2, and committed with this replica's help.
        #expect(isShort(group.append(after: LogPosition(index: 5, term: 2), commit: 5, acknowledged: 5)))
        let entries = [entry(3, 2), entry(4, 2), entry(5, 2)]
        #expect(isShort(group.append(after: LogPosition(index: 2, term: 1), [entries[0]], commit: 3)))
        #expect(!isShort(group.append(after: LogPosition(index: 3, term: 2), Array(entries[1...]), commit: 5)))
    }

    @Test("catches up though it loses everything once more under the same leader")
    func twice() {
        var group = TestGroup(3)
        group.elect(0)
        group.propose(0, 3)
        group.run(for: .seconds(1))
        // More than there is, so that it stays short.
        self.loseAll(&group, of: 9, life: 2)
        group.propose(0)
        group.run(for: .seconds(2))
        #expect(group.rafts[1].shortfall != nil && group.rafts[1].log.last == group.rafts[0].log.last)
        self.loseAll(&group, of: 4, life: 3)
        group.run(for: .seconds(2))
        #expect(group.rafts[1].shortfall == nil)
    }

    @Test("is asked by an idle leader that cannot sleep because another one is away")
    func idle() {
        var group = TestGroup(3)
        group.elect(0)
        group.run(for: .seconds(1))
        group.cut = [2]
        group.propose(0, 3)
        group.run(for: .seconds(2))
        self.loseAll(&group, of: 4, life: 2)
        group.step(0, .peer(.suspected(TestGroup.node(1))))
        group.run(for: .seconds(2))
        #expect(group.rafts[1].shortfall == nil)
    }

    @Test("of two voters that became three without the other one is not worth a vote while the third is away")
    func outgrown() {
        var group = TestGroup(3, learners: 1)
        group.elect(0)
        group.run(for: .seconds(1))
        let early = (group.rafts[0].log.last, group.rafts[0].history, group.rafts[0].term)
        group.cut = [1]
        group.step(0, .change(1, .promote(TestGroup.id(2))))
        group.propose(0, 3)
        group.run(for: .milliseconds(200))
        let committed = group.rafts[0].log.last.index
        #expect(group.rafts[0].commit == committed)
        // The leader's disk goes back to before that, and the one that held it as well is away.
        var log = RaftLog(base: .zero, tailBytesMax: 1 << 20)
        for index in 1...early.0.index { log.recover(LogPosition(index: index, term: early.0.term), bytes: 25) }
        let recovered = RecoveredReplica(
            group: TestGroup.group, incarnation: TestGroup.incarnation, id: TestGroup.id(0),
            state: HardState(term: early.2), log: log, history: early.1, applied: 0, lost: committed)
        group.rafts[0] = Raft(recovered, life: 2, settings: RaftSettings(), seed: 3, at: group.now)
        group.cut = [2]
        group.run(for: .seconds(5))
        #expect(group.rafts[0].role != .leader && group.rafts[1].role != .leader)
        group.cut = []
        group.run(for: .seconds(5))
        #expect(group.leaders == [2])
        #expect(group.rafts.allSatisfy { $0.commit >= committed })
    }

    @Test("is worth a vote though it, or a learner, has more than the candidate")
    func longer() {
        var group = TestGroup(3, learners: 1)
        let entries = (1...5).map { entry($0, 1) }
        for (place, count) in [(0, 2), (2, 5)] {
            let append = group.append(after: .zero, Array(entries.prefix(count)))
            group.step(place, .received(group.message(append, from: 1, to: place, term: 1)))
        }
        var log = RaftLog(base: .zero, tailBytesMax: 1 << 20)
        for index in 1...3 { log.recover(LogPosition(index: LogIndex(index), term: 1), bytes: 25) }
        let recovered = RecoveredReplica(
            group: TestGroup.group, incarnation: TestGroup.incarnation, id: TestGroup.id(1),
            state: HardState(term: 1), log: log,
            history: ReplicaHistory(.init(index: 0, replicas: group.rafts[0].replicas)), applied: 0, lost: 4)
        group.rafts[1] = Raft(recovered, life: 2, settings: RaftSettings(), seed: 3, at: group.now)
        group.pass(.seconds(1))
        group.run(for: .seconds(5))
        #expect(group.leaders == [0])
        #expect(group.rafts.allSatisfy { $0.log.last == group.rafts[0].log.last })
    }

    @Test("makes no quorum with one of two others")
    func notVouched() {
        var group = self.short()
        group.cut = [2]
        group.run(for: .seconds(3))
        #expect(group.leaders.isEmpty)
        group.cut = []
        group.run(for: .seconds(3))
        #expect(group.leaders.count == 1)
    }
}
