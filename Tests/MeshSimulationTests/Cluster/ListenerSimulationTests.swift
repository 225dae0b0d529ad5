import MeshMailboxes
import MeshSimulation
import Testing

@Suite("Simulated listeners of actors")
struct ListenerSimulationTests {
    /// As `meshsim cluster --methods --listeners --groups 2 --minutes 0.6 --faults LIST --seed 1`.
    private func run(_ faults: Set<ConsensusFault>, flaw: PartitionFlaw? = nil) -> ClusterReport {
        var scenario = ClusterScenario()
        (scenario.hasMethods, scenario.hasListeners) = (true, true)
        (scenario.groups, scenario.duration) = (2, .seconds(36))
        (scenario.faults, scenario.partitionFlaw) = (.only(faults), flaw)
        var simulation = ClusterSimulation(scenario)
        return simulation.run()
    }

    @Test(
        "see exactly the committed events, or a gap",
        arguments: [[.lostleader], [.partition, .pause]] as [Set<ConsensusFault>])
    func committedEvents(faults: Set<ConsensusFault>) {
        let report = self.run(faults)
        #expect(report.violation == nil)
        #expect(report.counters.listenerEvents > 1_000)
        #expect(report.counters.listenerConnections > 18 && report.counters.listenerGaps > 0)
    }

    @Test("show a follower that skips lost news")
    func plantedBug() {
        #expect(
            self.run([.lostleader], flaw: .lostEventsSkipped).violation?.check == "listeners see the committed events")
    }
}
