import MeshCore
import MeshSimulation
import Testing

@Suite("A simulated mass join")
struct MassJoinTests {
    /// The longest of several joins. One that does not end within 20 s counts as 20 s.
    private func longest(of seeds: UInt64, members: Int, _ change: (inout Scenario) -> Void) -> Duration {
        let limit = Duration.seconds(20)
        let times = (1...seeds).map { seed in
            var scenario = Scenario()
            (scenario.seed, scenario.members, scenario.seedDelay) = (seed, members, .zero)
            change(&scenario)
            var simulation = MembershipSimulation(scenario)
            return simulation.timeMassJoin(limit: limit) ?? limit
        }
        return times.reduce(.zero, max)
    }

    private func delaySeed(_ scenario: inout Scenario) {
        scenario.seedDelay = .milliseconds(Int64(scenario.seed) * 211)
    }

    @Test("of five members ends within 1.5 s of the seed's start, however late that is")
    func lateSeed() {
        #expect(self.longest(of: 300, members: 5, self.delaySeed) <= .milliseconds(1500))
    }

    @Test("stalls for 20 s if the pause between attempts grows to 30 s")
    func longPause() {
        let time = self.longest(of: 300, members: 5) {
            self.delaySeed(&$0)
            $0.joinPauseMax = .seconds(30)
        }
        #expect(time == .seconds(20))
    }

    @Test("of five members does not stall when one packet in ten is lost")
    func loss() {
        #expect(self.longest(of: 300, members: 5) { $0.loss = .percent(10) } < .seconds(8))
    }

    @Test("of 50 members ends within 0.6 s, also if most cannot be dialled", arguments: [0, 40])
    func large(workstations: Int) {
        #expect(self.longest(of: 4, members: 50) { $0.workstations = workstations } <= .milliseconds(600))
    }

    @Test("of 50 members takes longer if they do not ask the seed again")
    func gossipAlone() {
        #expect(self.longest(of: 4, members: 50) { $0.mutation = .unusedStreams } > .milliseconds(600))
    }
}
