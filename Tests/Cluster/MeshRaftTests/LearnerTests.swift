import MeshRaft
import Testing

@Suite("A learner")
struct LearnerTests {
    @Test("whose promotion only a deposed leader knows does not keep two of three voters from electing")
    func lostPromotion() throws {
        var group = TestGroup(4, learners: 1)
        group.elect(0)
        group.run(for: .milliseconds(300))
        group.cut = [0]
        group.step(0, .change(1, .promote(TestGroup.id(3))))
        try #require(group.rafts[0].replicas.voters.count == 4)
        // The next leader reaches only the learner before it dies.
        group.pass(.milliseconds(800))
        group.step(1, .wake)
        while !group.wire.isEmpty {
            let message = group.wire.removeFirst()
            if case .append = message.body, message.to != TestGroup.id(3) { continue }
            group.deliver(message)
        }
        try #require(group.rafts[1].role == .leader)
        group.cut = [1]
        group.run(for: .seconds(5))
        let leader = try #require(group.leaders.first)
        #expect(leader != 1 && group.rafts[leader].isReady)
        #expect(group.rafts[3].applied == group.rafts[leader].applied)
    }
}
