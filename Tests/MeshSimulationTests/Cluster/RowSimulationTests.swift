import MeshMailboxes
import MeshSimulation
import Testing

@Suite("Simulated actors with tables")
struct RowSimulationTests {
    private func run(_ seed: UInt64, _ faults: Set<ConsensusFault>, flaw: PartitionFlaw? = nil) -> ClusterReport {
        var scenario = ClusterScenario()
        (scenario.hasMethods, scenario.hasRows) = (true, true)
        scenario.groups = 2
        scenario.seed = seed
        scenario.duration = .seconds(36)
        scenario.faults = .only(faults)
        scenario.partitionFlaw = flaw
        var simulation = ClusterSimulation(scenario)
        return simulation.run()
    }

    @Test(
        "read exactly the rows of the earlier turns",
        arguments: [[.lostleader], [.loss, .reorder], [.transfer, .stop]] as [Set<ConsensusFault>])
    func faults(kinds: Set<ConsensusFault>) {
        let report = self.run(1, kinds)
        #expect(report.violation == nil)
        #expect(report.counters.reads > 100 && report.counters.writes > 300)
    }

    @Test("show a read that does not wait for the earlier turns")
    func plantedBug() {
        let report = self.run(1, [.lostleader], flaw: .rowsReadEarly)
        #expect(report.violation?.check == "a read sees exactly the earlier turns' rows")
    }
}
