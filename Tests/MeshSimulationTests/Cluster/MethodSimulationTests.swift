import MeshMailboxes
import MeshSimulation
import Testing

@Suite("Simulated actors with methods")
struct MethodSimulationTests {
    /// `meshsim cluster --methods --groups 2 --minutes 0.6 --faults LIST --flaw NAME --seeds 100` finds `from`.
    struct Hunt: Sendable {
        var flaw: PartitionFlaw
        var from: UInt64
        /// The check that has to find it.
        var check: String
        var faults: Set<ConsensusFault> = [.lostleader]
    }

    static let hunts: [Hunt] = [
        Hunt(flaw: .readOvertakesSends, from: 1, check: "a read sees acknowledged sends"),
        Hunt(
            flaw: .readsUnconfirmed, from: 6, check: "a read sees acknowledged sends",
            faults: [.lostleader, .partition]),
        Hunt(flaw: .sendOvertakesCalls, from: 1, check: "a sender's order holds"),
        Hunt(flaw: .turnsKeptAfterFault, from: 1, check: "replies wait for the commit"),
        Hunt(flaw: .uncommittedTurnTakenOver, from: 1, check: "turns build on committed turns"),
        Hunt(flaw: .answeredBeforeCommit, from: 1, check: "replies wait for the commit"),
        Hunt(flaw: .acknowledgedBeforeCommit, from: 1, check: "nothing acknowledged is lost"),
        Hunt(flaw: .keysForgotten, from: 1, check: "an answered call does not run again"),
        Hunt(flaw: .knownKeyRunsEarly, from: 1, check: "an answered call does not run again"),
        Hunt(flaw: .seenCallDenied, from: 2, check: "a seen message is not denied"),
        Hunt(flaw: .canceledTickKept, from: 1, check: "a canceled tick has no effect"),
    ]

    private func run(_ seed: UInt64, _ change: (inout ClusterScenario) -> Void = { _ in }) -> ClusterReport {
        var scenario = ClusterScenario()
        scenario.hasMethods = true
        scenario.groups = 2
        scenario.seed = seed
        scenario.duration = .seconds(36)
        scenario.faults = .only([.lostleader])
        change(&scenario)
        var simulation = ClusterSimulation(scenario)
        return simulation.run()
    }

    @Test("do the same again from the same seed")
    func determinism() { #expect(self.run(7).hash == self.run(7).hash) }

    @Test("keep their promises while leaders are lost, and take every path")
    func everyPath() {
        var missing = Set(MethodPath.allCases)
        for seed in UInt64(1)...50 where !missing.isEmpty {
            let report = self.run(seed)
            #expect(report.violation == nil, "seed \(seed)")
            missing = missing.filter { report.methodPaths[$0, default: 0] == 0 }
        }
        #expect(missing.isEmpty)
    }

    @Test(
        "keep their promises under other faults",
        arguments: [[], [.loss, .reorder], [.partition, .pause], [.transfer, .stop], [.buggify]]
            as [Set<ConsensusFault>]
    )
    func otherFaults(kinds: Set<ConsensusFault>) {
        let report = self.run(3) { $0.faults = .only(kinds) }
        #expect(report.violation == nil)
        #expect(report.counters.reads > 100 && report.counters.writes > 300)
    }

    @Test("reach a new replica by a snapshot that comes while it loads its state", arguments: [2, 19] as [UInt64])
    func earlySnapshot(seed: UInt64) { #expect(self.run(seed) { $0.kept = [] }.violation == nil) }

    @Test("show a planted bug within 200 seeds", arguments: Self.hunts)
    func plantedBug(hunt: Hunt) throws {
        let found = (hunt.from..<hunt.from + 200).first { seed in
            self.run(seed) { ($0.faults, $0.partitionFlaw) = (.only(hunt.faults), hunt.flaw) }.violation?.check
                == hunt.check
        }
        let seed = try #require(found)
        let sound = self.run(seed) { $0.faults = .only(hunt.faults) }
        #expect(sound.violation == nil, "seed \(seed) breaks without the flaw, too")
        // For the table.
        print("\(hunt.flaw.rawValue) with methods: seed \(seed)")
    }
}
