import MeshCore
import MeshRaft
import Testing

@Suite("A leader")
struct LeadershipTests {
    private func led(_ count: Int = 3) -> TestGroup {
        var group = TestGroup(count)
        group.elect(0)
        group.run(for: .milliseconds(100))
        group.clear()
        return group
    }

    // MARK: Reads

    @Test("reads by its lease without a message, until 0.95 L after it sent what a quorum acknowledged")
    func lease() throws {
        var group = self.led()
        group.propose(0)
        group.settle()
        group.clear()
        let end = try #require(group.rafts[0].leaseEnd(at: group.now))
        #expect(end - group.now <= .milliseconds(285))
        group.step(0, .read(1))
        #expect(group.readsReady(0) == [1])
        #expect(group.sent(0).isEmpty)
        group.now = end
        #expect(group.rafts[0].leaseEnd(at: group.now) == nil)
    }

    @Test("counts its lease from the sending, however late the answer comes")
    func leaseFromSending() {
        var group = self.led()
        group.pass(.seconds(1))
        let sent = group.now
        group.propose(0)
        group.pass(.milliseconds(200))
        // Both appends, and one answer: a quorum with the leader itself.
        for _ in 0..<3 { group.deliver(group.wire.removeFirst()) }
        #expect(group.rafts[0].leaseEnd(at: group.now) == sent + .milliseconds(285))
    }

    @Test("without a lease it reads after a round that began when the read was there")
    func round() {
        var group = self.led()
        group.pass(.milliseconds(300))
        group.step(0, .read(1))
        #expect(group.readsReady(0).isEmpty)
        group.settle()
        #expect(group.readsReady(0) == [1])
    }

    @Test("cut off, it serves no read; the reads are rejected when it steps down")
    func cutOff() {
        var group = self.led()
        group.cut = [0]
        group.pass(.milliseconds(300))
        group.step(0, .read(1))
        group.run(for: .seconds(1))
        #expect(group.readsReady(0).isEmpty)
        #expect(group.rejected(0) == [.notLeader(nil)])
    }

    @Test("serves no read before it has applied its no-op")
    func noop() {
        var group = TestGroup(3)
        group.stuck = [1, 2]
        group.pass(.milliseconds(800))
        group.step(0, .wake)
        group.settle()
        // Term and vote, and not the no-op that comes after them.
        for place in [1, 2] { group.step(place, .stored(through: 2)) }
        group.settle()
        #expect(group.leaders == [0])
        group.step(0, .read(1))
        group.settle()
        #expect(group.readsReady(0).isEmpty)
        #expect(group.rafts[0].leaseEnd(at: group.now) == nil)
        group.stuck = []
        for place in [1, 2] { group.step(place, .stored(through: group.lastWrite(place))) }
        group.settle()
        #expect(group.readsReady(0) == [1])
    }

    // MARK: Handing over

    @Test("hands over at once when asked, to the one that was named")
    func transfer() {
        var group = self.led()
        let term = group.rafts[0].term
        group.step(0, .transfer(9, to: TestGroup.id(2)))
        group.settle()
        #expect(group.leaders == [2])
        #expect(group.rafts[2].term == term + 1)
    }

    @Test("hands over to a voter that it hears, though a silent one holds as much", arguments: [1, 2])
    func transferPastTheDead(dead: Int) {
        var group = self.led()
        group.run(for: .seconds(2))
        group.cut = [dead]
        group.step(0, .peer(.silent(TestGroup.node(dead))))
        group.run(for: .seconds(1))
        #expect(group.leaders == [0])
        group.step(0, .transfer(9, to: nil))
        group.settle()
        #expect(group.leaders == [3 - dead])
    }

    @Test("does not stand still for one that it does not hear, though that one was named")
    func transferToTheSilent() {
        var group = self.led()
        group.cut = [2]
        group.step(0, .peer(.silent(TestGroup.node(2))))
        group.run(for: .seconds(1))
        group.clear()
        group.step(0, .transfer(9, to: TestGroup.id(2)))
        #expect(group.rejected(0) == [.invalidChange])
        group.propose(0)
        #expect(group.rejected(0) == [.invalidChange], "and takes proposals")
    }

    @Test("does not wait long for one that is to take over and is gone")
    func transferToOneThatGoes() {
        var group = self.led()
        group.cut = [2]
        group.step(0, .transfer(9, to: TestGroup.id(2)))
        group.settle()
        group.clear()
        group.step(0, .peer(.suspected(TestGroup.node(1))))
        group.propose(0)
        #expect(group.rejected(0) == [.transferring], "another is not meant")
        group.clear()
        group.step(0, .peer(.suspected(TestGroup.node(2))))
        group.run(for: .milliseconds(210))
        #expect(group.rejected(0) == [.timedOut], "it had the order, and might have taken over")
        group.step(0, .transfer(10, to: TestGroup.id(2)))
        #expect(group.rejected(0) == [.timedOut, .invalidChange], "and does not try it again before it is heard")
        group.clear()
        group.propose(0)
        group.step(0, .transfer(11, to: TestGroup.id(1)))
        group.step(0, .peer(.suspected(TestGroup.node(1))))
        #expect(group.rejected(0) == [.timedOut], "this one had no order yet")
        group.settle()
        #expect(group.leaders == [0])
    }

    @Test("hands over to one that was doubted and sleeps: it would not sleep if it lacked anything")
    func transferToASleeper() {
        var group = self.led()
        group.run(for: .milliseconds(900))
        group.cut = [2]
        group.step(0, .peer(.suspected(TestGroup.node(2))))
        group.run(for: .seconds(2))
        group.cut = []
        // Of what it is told when it is back, only the offer to sleep arrives.
        for _ in 0..<10 where group.rafts[0].claim(on: TestGroup.node(2))?.isAsleep == false {
            group.pass(.milliseconds(100))
            group.step(0, .wake)
            group.settleWithoutAppends()
        }
        group.step(0, .transfer(9, to: TestGroup.id(2)))
        group.run(for: .milliseconds(300))
        #expect(group.leaders == [2])
    }

    @Test("does not hand over to the same one each time, if several hold all that is committed")
    func transferToAnyone() {
        var heirs: Set<Int> = []
        for seed in 0..<16 as Range<UInt64> {
            var group = TestGroup(3, seed: seed)
            group.elect(0)
            group.step(0, .transfer(9, to: nil))
            group.settle()
            heirs.formUnion(group.leaders)
        }
        #expect(heirs == [1, 2])
    }

    @Test("orders a transfer again if the order was lost")
    func transferOrderLost() {
        var group = self.led()
        group.cut = [2]
        group.step(0, .transfer(9, to: TestGroup.id(2)))
        group.settle()
        group.cut = []
        group.run(for: .milliseconds(150))
        #expect(group.leaders == [2])
    }

    @Test("has no lease and takes no proposals once it has ordered a transfer, and no lease again in that term")
    func transferFails() {
        var group = self.led()
        group.cut = [2]
        group.step(0, .transfer(9, to: TestGroup.id(2)))
        group.settle()
        #expect(group.rafts[0].leaseEnd(at: group.now) == nil)
        group.clear()
        group.propose(0)
        #expect(group.rejected(0) == [.transferring])
        group.cut = [2]
        group.clear()
        group.run(for: .seconds(1))
        #expect(group.rejected(0) == [.timedOut])
        group.propose(0)
        group.settle()
        #expect(group.rafts[0].role == .leader)
        #expect(group.rafts[0].leaseEnd(at: group.now) == nil)
        group.clear()
        group.step(0, .read(3))
        group.settle()
        #expect(group.readsReady(0) == [3], "by a round")
    }

    // MARK: Changes

    @Test("makes one change at a time")
    func oneChange() {
        var group = self.led()
        group.cut = [1, 2]
        group.step(0, .change(1, .addLearner(TestGroup.node(5))))
        group.step(0, .change(2, .addLearner(TestGroup.node(6))))
        #expect(group.rejected(0) == [.changePending])
        #expect(group.rafts[0].replicas.learners.map(\.node) == [TestGroup.node(5)])
    }

    @Test("makes no change before it has committed an entry of its own term")
    func changeNeedsOwnTerm() {
        var group = TestGroup(3)
        group.stuck = [0]
        group.pass(.milliseconds(800))
        group.step(0, .wake)
        group.settle()
        group.step(0, .stored(through: 1))
        group.settleWithoutAppends()
        #expect(group.leaders == [0])
        group.step(0, .change(1, .addLearner(TestGroup.node(5))))
        #expect(group.rejected(0) == [.notReady])
    }

    @Test("removes nobody without whom it hears no quorum, though it was elected a moment ago")
    func changeNeedsQuorum() {
        var group = TestGroup(3)
        group.cut = [2]
        group.elect(0)
        group.step(0, .change(1, .remove(TestGroup.id(1))))
        #expect(group.rejected(0) == [.quorumUnheard])
        group.step(0, .change(2, .remove(TestGroup.id(2))))
        group.settle()
        #expect(group.rafts[0].replicas.voters == [TestGroup.id(0), TestGroup.id(1)])
        #expect(group.rafts[0].commit == group.rafts[0].log.last.index)
    }

    @Test("a configuration is in force when appended and undone when truncated")
    func truncation() {
        var group = self.led()
        let before = group.rafts[0].replicas
        group.cut = [0]
        group.step(0, .change(1, .remove(TestGroup.id(2))))
        #expect(group.rafts[0].replicas.voters.count == 2)
        group.run(for: .seconds(3))
        group.cut = []
        group.run(for: .seconds(2))
        #expect(group.rafts[0].replicas == before)
    }

    @Test("a learner is promoted when it has caught up, and another replica than before when added again")
    func learner() throws {
        var group = self.led(4)
        group.step(0, .change(1, .remove(TestGroup.id(3))))
        group.settle()
        group.run(for: .milliseconds(300))
        group.step(0, .change(2, .addLearner(TestGroup.node(3))))
        let added = try #require(group.rafts[0].replicas.learners.first)
        #expect(added.node == TestGroup.node(3))
        #expect(added != TestGroup.id(3))
        #expect(added.addedAt == group.rafts[0].log.last.index)
        group.settle()
        group.clear()
        group.step(0, .change(3, .promote(added)))
        #expect(group.rejected(0) == [.behind])
        group.add(
            .fresh(
                group: TestGroup.group, incarnation: TestGroup.incarnation, id: added, replicas: .empty,
                settings: RaftSettings()))
        group.run(for: .milliseconds(500))
        group.step(0, .change(4, .promote(added)))
        group.settle()
        #expect(group.rafts[0].replicas.isVoter(added))
    }

    @Test("two voters become three though the leader of the two dies before it tells that they have")
    func thirdVoter() {
        var group = TestGroup(3, learners: 1)
        group.elect(0)
        group.run(for: .seconds(1))
        group.step(0, .change(1, .promote(TestGroup.id(2))))
        let entry = group.rafts[0].log.last.index
        // Both hold it, and neither knows that it is committed.
        group.settle()
        group.cut = [0]
        #expect(group.rafts[1].log.last.index == entry && group.rafts[2].log.last.index == entry)
        group.run(for: .seconds(5))
        #expect(group.rafts[1].commit >= entry && group.rafts[2].commit >= entry)
    }

    @Test(
        "one of two voters that is not heard cannot be removed; one that falls silent meanwhile is gone after an election"
    )
    func parting() {
        var group = self.led(2)
        group.cut = [1]
        group.run(for: .milliseconds(900))
        group.step(0, .change(1, .remove(TestGroup.id(1))))
        #expect(group.rafts[0].replicas.voters.count == 2)
        group = self.led(2)
        group.run(for: .seconds(1))
        group.cut = [1]
        group.step(0, .change(1, .remove(TestGroup.id(1))))
        let removal = group.rafts[0].log.last.index
        group.run(for: .milliseconds(300))
        #expect(group.rafts[0].commit < removal)
        group.run(for: .seconds(3))
        #expect(group.leaders == [0] && group.rafts[0].isReady && group.rafts[0].commit > removal)
        group.cut = []
        // The heartbeats of the nodes say so.
        group.step(1, .peer(.silent(TestGroup.node(0))))
        group.run(for: .seconds(3))
        #expect(group.log[1].contains { if case .removed = $0 { true } else { false } })
    }

    @Test("one of two voters is removed only when both hold that")
    func twoVoters() {
        var group = self.led(2)
        group.cut = [1]
        group.step(0, .change(1, .remove(TestGroup.id(1))))
        group.run(for: .milliseconds(300))
        #expect(group.rafts[0].commit < group.rafts[0].log.last.index)
        group.cut = []
        group.run(for: .seconds(1))
        #expect(group.rafts[0].commit == group.rafts[0].log.last.index)
        #expect(group.log[1].contains { if case .removed = $0 { true } else { false } })
    }

    @Test("a voter removed by an entry that only it holds is elected, commits it, and goes")
    func lastHolder() {
        var group = self.led(4)
        group.cut = [1, 3]
        group.step(0, .change(1, .remove(TestGroup.id(2))))
        group.settle()
        let entry = group.rafts[0].log.last.index
        #expect(group.rafts[2].log.last.index == entry && group.rafts[0].commit < entry)
        group.cut = [0]
        group.run(for: .seconds(5))
        #expect(group.rafts[1].commit >= entry && group.rafts[3].commit >= entry)
        #expect(group.log[2].contains { if case .removed = $0 { true } else { false } })
    }

    @Test(
        "a replica that was away when it was removed asks, and goes: a learner, and a voter whose leader is another by now",
        arguments: [3, 2])
    func removedWhileAway(gone: Int) {
        var group = TestGroup(4, learners: 1)
        group.elect(0)
        group.run(for: .seconds(1))
        group.cut = [gone]
        group.step(gone, .peer(.silent(TestGroup.node(0))))
        group.step(0, .change(1, .remove(TestGroup.id(gone))))
        group.settle()
        // The next change makes the leader forget whom the last one removed.
        group.step(0, .change(2, .addLearner(TestGroup.node(7))))
        group.settle()
        group.step(0, .transfer(3, to: TestGroup.id(1)))
        group.run(for: .seconds(2))
        group.clear()
        group.cut = []
        group.run(for: .seconds(2))
        #expect(group.log[gone].contains { if case .removed = $0 { true } else { false } })
        for place in 0..<4 where place != gone {
            #expect(!group.log[place].contains { if case .removed = $0 { true } else { false } })
        }
    }

    @Test("a learner whose leader was deposed before the entry that adds it was committed asks, and goes")
    func neverAdded() {
        var group = self.led()
        group.step(0, .change(1, .addLearner(TestGroup.node(3))))
        let id = ReplicaID(node: TestGroup.node(3), addedAt: group.rafts[0].log.last.index)
        group.add(
            .fresh(
                group: TestGroup.group, incarnation: TestGroup.incarnation, id: id, replicas: .empty,
                settings: RaftSettings()))
        group.cut = [1, 2]
        group.settle()
        #expect(group.rafts[3].replicas.contains(id))
        group.cut = [0]
        group.run(for: .seconds(3))
        #expect(group.rafts[1].commit >= id.addedAt && !group.rafts[1].replicas.contains(id))
        #expect(group.log[3].contains { if case .removed = $0 { true } else { false } })
    }

    @Test("does not remove itself")
    func ownRemoval() {
        var group = self.led()
        group.step(0, .change(1, .remove(TestGroup.id(0))))
        #expect(group.rejected(0) == [.invalidChange])
    }

    // MARK: Sleep

    @Test("a leader without followers rests while nothing happens, and goes on when something does")
    func resting() {
        var group = TestGroup(1)
        group.run(for: .seconds(3))
        #expect(group.leaders == [0])
        #expect(group.rafts[0].nextWake == .distantFuture)
        group.propose(0)
        group.settle()
        #expect(group.rafts[0].commit == group.rafts[0].log.last.index)
        #expect(group.rafts[0].nextWake != .distantFuture)
        group.run(for: .seconds(3))
        #expect(group.rafts[0].nextWake == .distantFuture)
    }

    @Test("a group with nothing to say falls asleep, and wakes when somebody speaks")
    func sleep() {
        var group = self.led()
        group.run(for: .seconds(2))
        #expect(group.leaders == [0])
        #expect(group.rafts[0].claim(on: TestGroup.node(1))?.isAsleep == true)
        #expect(group.rafts[0].nextWake == .distantFuture)
        group.propose(0)
        group.run(for: .milliseconds(10))
        #expect(!group.rafts[1].isAsleep)
        #expect(group.rafts[0].nextWake != .distantFuture)
        #expect(group.rafts[1].log.last == group.rafts[0].log.last)
    }

    /// A start takes back what was applied since the last flush, and nobody has anything new to say.
    @Test("a follower that starts again applies what it had, and the group sleeps")
    func startedAgain() throws {
        var group = self.led()
        group.propose(0, 5)
        group.run(for: .seconds(2))
        let before = group.rafts[2]
        let last = before.log.last
        var log = RaftLog(base: .zero, tailBytesMax: 1 << 20)
        for index in 1...last.index {
            log.recover(LogPosition(index: index, term: try #require(before.log.term(at: index))), bytes: 8)
        }
        group.rafts[2] = Raft(
            RecoveredReplica(
                group: before.group, incarnation: before.incarnation, id: before.id,
                state: HardState(term: before.term, vote: TestGroup.id(0)), log: log, history: before.history,
                applied: 1, lost: nil), life: 2, settings: RaftSettings(), seed: 9, at: group.now)
        group.step(0, .peer(.differs(TestGroup.node(2))))
        group.run(for: .seconds(2))
        #expect(group.leaders == [0] && group.rafts[0].term == before.term)
        #expect(group.rafts[2].applied == last.index)
        #expect(group.rafts[2].isAsleep)
    }

    @Test("a replica that ends as soon as it hears of its removal does not keep the others awake")
    func removedAtOnce() {
        var group = TestGroup(3)
        group.elect(0)
        group.run(for: .seconds(1))
        group.step(0, .change(1, .remove(TestGroup.id(2))))
        for _ in 0..<100 {
            group.run(for: .milliseconds(10))
            if group.log[2].contains(where: { if case .removed = $0 { true } else { false } }) { group.cut = [2] }
        }
        #expect(group.cut == [2])
        group.run(for: .seconds(8))
        #expect(group.rafts[0].role == .leader && group.rafts[0].nextWake == .distantFuture)
    }
}
