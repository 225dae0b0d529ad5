import MeshCore
import MeshRaft
import Testing

@Suite("Forced recovery and commit marks")
struct RecoveryTests {
    private let afterLoss = GroupIncarnation(counter: GroupIncarnation.counter(after: 1, withLoss: true), id: 5)

    @Test("a survivor leads alone, applies its whole log, and refuses the old incarnation") func survivor() throws {
        var group = TestGroup(3)
        group.elect(0)
        group.propose(0, 3)
        group.run(for: .milliseconds(300))
        group.cut = [0, 1]
        let last = group.rafts[2].log.last.index
        group.recover(2, as: self.afterLoss)
        group.run(for: .seconds(1))
        try #require(group.rafts[2].isReady)
        #expect(group.rafts[2].replicas.all == [TestGroup.id(2)])
        #expect(group.rafts[2].applied == last + 2)
        group.clear()
        group.step(2, .received(group.message(group.append(after: .zero), from: 0, to: 2, term: 9)))
        #expect(group.refused(2) == [.olderIncarnation])
    }

    @Test("only a leader that lacks the marked entry contradicts the mark") func marks() {
        var group = TestGroup(3)
        let log = [entry(1, 1), entry(2, 3), entry(3, 3)]
        group.step(2, .received(group.message(group.append(after: .zero, log, commit: 3), from: 0, to: 2, term: 3)))
        let mark = group.rafts[2].mark(at: log[2].position)
        func contradicts(after previous: LogEntry, _ entries: [LogEntry] = [], term: Term = 4) -> Bool {
            let message = group.message(group.append(after: previous.position, entries), from: 1, to: 2, term: term)
            return group.rafts[2].isContradicted(mark, by: message)
        }
        #expect(!contradicts(after: log[0], [log[1], log[2], entry(4, 4)]))
        #expect(!contradicts(after: entry(9, 4)))
        #expect(!contradicts(after: log[0], [entry(2, 2)], term: 2), "a deposed leader may lack it")
        #expect(contradicts(after: log[1], [entry(3, 4)]))
        #expect(contradicts(after: entry(2, 4)))
        #expect(contradicts(after: entry(9, 2)))
        #expect(contradicts(after: log[0], [entry(2, 2)]), "it would truncate the marked entry")
        #expect(contradicts(after: log[0], term: 3), "the term had another leader")
    }
}
