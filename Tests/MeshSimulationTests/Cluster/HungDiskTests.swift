import MeshSimulation
import Testing

@Suite("Simulated nodes whose disks hang")
struct HungDiskTests {
    private func run(_ seed: UInt64, disks: Int, watching: Bool = true) -> ClusterReport {
        var scenario = ClusterScenario()
        (scenario.seed, scenario.hosts, scenario.operations, scenario.duration) = (seed, 3, 10, .seconds(90))
        (scenario.hungDisks, scenario.watchesDisks) = (disks, watching)
        var simulation = ClusterSimulation(scenario)
        return simulation.run()
    }

    @Test("leave their work to the others, and without that rule partitions stand still")
    func oneDisk() {
        let reports = (1...3).map { self.run($0, disks: 1) }
        #expect(reports.allSatisfy { $0.violation == nil })
        #expect(reports.contains { $0.counters.silences == 1 })
        #expect(
            (1...3).contains {
                self.run($0, disks: 1, watching: false).violation?.check == "a hung disk stops no partition"
            })
    }

    @Test("stay in the mesh if nobody could take over", arguments: [2, 3])
    func mostDisks(disks: Int) {
        let report = self.run(1, disks: disks)
        #expect(report.violation == nil)
        #expect(report.counters.silences == 0)
    }
}
