import MeshRuntime
import Testing

@Suite struct StallRuleTests {
    private static let others = StallRule.Servers(working: 2, stalled: 1)

    @Test func aNodeTellsOfAStallThenLeavesAndReturnsWithTheFirstWrite() {
        var rule = StallRule()
        let states = (1...25).map { _ in
            rule.look(hasWork: true, completed: 0, servers: Self.others)
            return rule.state
        }
        #expect(states.firstIndex(of: .stalled) == 9)
        #expect(states.firstIndex(of: .away) == 19)
        // Once it is silent, it sees all others die.
        rule.look(hasWork: true, completed: 0, servers: StallRule.Servers(working: 0, stalled: 1))
        #expect(rule.state == .away)
        rule.look(hasWork: true, completed: 1, servers: nil)
        #expect(rule.state == .working)
    }

    @Test func neitherASlowDiskNorAnIdleOneIsAStall() {
        var (slow, idle) = (StallRule(), StallRule())
        for second in 0..<100 {
            slow.look(hasWork: true, completed: second / 8, servers: Self.others)
            idle.look(hasWork: false, completed: 0, servers: Self.others)
            #expect(slow.state == .working && idle.state == .working)
        }
    }

    @Test(arguments: [(0, 1, false), (1, 1, false), (1, 2, false), (0, 3, false), (3, 2, true), (1, 0, true)])
    func aNodeLeavesOnlyIfMostServersWork(working: Int, stalled: Int, leaves: Bool) {
        var rule = StallRule()
        for _ in 0..<60 {
            rule.look(hasWork: true, completed: 0, servers: StallRule.Servers(working: working, stalled: stalled))
        }
        #expect(rule.state == (leaves ? .away : .stalled))
    }
}
