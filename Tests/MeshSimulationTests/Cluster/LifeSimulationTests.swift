import MeshMailboxes
import MeshSimulation
import Testing

@Suite("Simulated actors that destroy themselves")
struct LifeSimulationTests {
    private func run(_ faults: Set<ConsensusFault>, flaw: PartitionFlaw? = nil) -> ClusterReport {
        var scenario = ClusterScenario()
        (scenario.hasMethods, scenario.hasLives) = (true, true)
        scenario.groups = 2
        scenario.duration = .seconds(36)
        scenario.faults = .only(faults)
        scenario.partitionFlaw = flaw
        var simulation = ClusterSimulation(scenario)
        return simulation.run()
    }

    @Test("leave nothing to their next life", arguments: [[.lostleader], [.loss, .stop]] as [Set<ConsensusFault>])
    func faults(kinds: Set<ConsensusFault>) { #expect(self.run(kinds).violation == nil) }

    @Test("show a planted bug", arguments: [PartitionFlaw.timersOutliveActor, .callbackReachesNewLife])
    func plantedBug(flaw: PartitionFlaw) {
        #expect(self.run([], flaw: flaw).violation?.check == "nothing outlives its actor")
    }
}
