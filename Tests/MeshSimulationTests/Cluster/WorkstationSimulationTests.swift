import MeshMailboxes
import MeshSimulation
import Testing

@Suite("Simulated members without replicas, which join, vanish and change their role")
struct WorkstationSimulationTests {
    private func run(_ seed: UInt64, hosts: Int = 5, flaw: PartitionFlaw? = nil) -> ClusterReport {
        var scenario = ClusterScenario()
        scenario.seed = seed
        scenario.hosts = hosts
        scenario.workstations = 2
        scenario.duration = .seconds(90)
        scenario.operations = 5
        scenario.faults = .swarm
        scenario.partitionFlaw = flaw
        var simulation = ClusterSimulation(scenario)
        return simulation.run()
    }

    @Test("keep the invariants under a swarm of faults", arguments: [5, 6])
    func swarm(hosts: Int) {
        var reports = (1...6).map { self.run($0, hosts: hosts) }
        // Few seeds have a handover, and any change of a frame's size changes which ones.
        while reports.count < 50, !reports.contains(where: { $0.counters.rolesHandedOver > 0 }) {
            reports.append(self.run(UInt64(reports.count) + 1, hosts: hosts))
        }
        for report in reports { #expect(report.violation == nil, "seed \(report.scenario.seed)") }
        #expect(reports.contains { $0.counters.rolesHandedOver > 0 })
    }

    @Test(
        "and the checks find a rule left out",
        arguments: [
            (PartitionFlaw.everyMemberVotes, "the flag keeps replicas away"),
            (.handoverCutShort, "a member without replicas has no vote"),
        ])
    func found(flaw: PartitionFlaw, check: String) throws {
        let seed = try #require((UInt64(1)...100).first { self.run($0, flaw: flaw).violation?.check == check })
        #expect(self.run(seed).violation == nil, "seed \(seed) breaks without the flaw, too")
        print("\(flaw.rawValue): seed \(seed), \(check)")
    }
}
