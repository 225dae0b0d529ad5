import MeshMailboxes
import MeshSimulation
import Testing

@Suite("Simulated clients whose keys name slots")
struct SlotSimulationTests {
    /// The version gate opens under load in the seeds that are multiples of three.
    private func run(_ seed: UInt64, _ change: (inout ClusterScenario) -> Void) -> ClusterReport {
        var scenario = ClusterScenario()
        scenario.hasSlots = true
        scenario.seed = seed
        scenario.duration = .seconds(36)
        scenario.operations = 40
        scenario.faults = .only([.power])
        change(&scenario)
        var simulation = ClusterSimulation(scenario)
        return simulation.run()
    }

    @Test("lose no effect and repeat none", arguments: [2, 3] as [UInt64], [false, true])
    func once(seed: UInt64, hasMethods: Bool) {
        let report = self.run(seed) { ($0.hasMethods, $0.faults) = (hasMethods, .only([.power, .lostleader, .loss])) }
        #expect(report.violation == nil)
        #expect(report.counters.writes > 100 && report.counters.retries > 0)
    }

    @Test(
        "show a planted bug within 50 seeds",
        arguments: [.lateCopyTaken, .slotsForgotten, .keysBeforeSlotsIgnored, .slotNotRequired, .slotOverwritten]
            as [PartitionFlaw])
    func plantedBug(flaw: PartitionFlaw) throws {
        func report(_ seed: UInt64, isFlawed: Bool) -> ClusterReport {
            self.run(seed) { scenario in
                scenario.partitionFlaw = isFlawed ? flaw : nil
                guard flaw == .slotOverwritten else { return }
                // A call has to be repeated while it waits behind a send of its slot.
                (scenario.hasMethods, scenario.groups, scenario.operations) = (true, 2, 100)
                scenario.faults = .only([.lostleader, .loss])
            }
        }
        let seeds = (1...50).map { UInt64(flaw == .slotOverwritten ? $0 : 3 * $0) }
        let found = seeds.first { report($0, isFlawed: true).violation != nil }
        let seed = try #require(found)
        let sound = report(seed, isFlawed: false)
        #expect(sound.violation == nil, "seed \(seed) breaks without the flaw, too")
    }
}
