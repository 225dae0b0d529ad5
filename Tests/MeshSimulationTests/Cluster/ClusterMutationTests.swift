import MeshMailboxes
import MeshSimulation
import Testing

/// Rules of partitions left out on purpose: a simulator that finds none of these proves nothing by finding nothing.
///
/// Each is looked for from a seed near the first that finds it, so that this takes
/// seconds.
@Suite("The checks of partitions find a rule left out")
struct ClusterMutationTests {
    struct Hunt: Sendable {
        var flaw: PartitionFlaw
        var from: UInt64
        /// Some need a crowd.
        var operations = 40
        var faults = ConsensusScenario.Faults.swarm
    }

    static let hunts: [Hunt] = [
        Hunt(flaw: .tokenReused, from: 1),
        Hunt(flaw: .sessionsForgotten, from: 1),
        Hunt(flaw: .keysForgotten, from: 1),
        Hunt(flaw: .repeatsTaken, from: 4),
        Hunt(flaw: .timersStayArmed, from: 1),
        Hunt(flaw: .timeJumps, from: 2),
        Hunt(flaw: .acknowledgedBeforeCommit, from: 1),
        Hunt(flaw: .answeredBeforeCommit, from: 1),
        Hunt(flaw: .deliveredUnheard, from: 1),
        Hunt(flaw: .failureOvertaken, from: 1),
        Hunt(flaw: .staleTurnApplied, from: 42, operations: 100),
        Hunt(flaw: .messageGoesWithTurn, from: 9, operations: 100),
        Hunt(flaw: .numbersBeforeApply, from: 76, operations: 100),
        Hunt(flaw: .repetitionExpiresWithFirst, from: 2, operations: 100),
        Hunt(flaw: .piecesCountedTwice, from: 13, operations: 20, faults: .only([.loss, .transfer])),
        // Somebody has to read at a leader that was cut off, before it gives up and after another has been written to.
        Hunt(flaw: .readsUnconfirmed, from: 133, operations: 100, faults: .only([.pause, .lostleader, .partition])),
    ]

    private static func run(_ hunt: Hunt, _ seed: UInt64, isFlawed: Bool = true) -> ClusterReport {
        var scenario = ClusterScenario()
        scenario.seed = seed
        scenario.duration = .seconds(40)
        scenario.faults = hunt.faults
        scenario.partitionFlaw = isFlawed ? hunt.flaw : nil
        scenario.operations = hunt.operations
        var simulation = ClusterSimulation(scenario)
        return simulation.run()
    }

    @Test("within 500 seeds", arguments: Self.hunts)
    func found(hunt: Hunt) {
        for seed in hunt.from..<hunt.from + 500 {
            guard let violation = Self.run(hunt, seed).violation else { continue }
            #expect(Self.run(hunt, seed, isFlawed: false).violation == nil, "seed \(seed) breaks without the flaw, too")
            // For the table.
            return print("\(hunt.flaw.rawValue): seed \(seed), \(violation.check)")
        }
        Issue.record("\(hunt.flaw.rawValue) was not found")
    }

    @Test(
        "and a disk that keeps the state and loses the end of the log, or that loses the state and its entries",
        arguments: [
            (DiskFlaw.stateAheadOfLog, "the state is made from the log"),
            (.logDroppedBeforeFlush, "the log is kept for the state"),
        ])
    func stateWithoutLog(flaw: DiskFlaw, check: String) {
        for seed in UInt64(1)...100 {
            var scenario = ClusterScenario()
            scenario.seed = seed
            scenario.duration = .seconds(40)
            scenario.faults = .only([.power, .slowdisk])
            scenario.operations = 40
            scenario.diskFlaw = flaw
            var simulation = ClusterSimulation(scenario)
            guard let violation = simulation.run().violation else { continue }
            #expect(violation.check == check)
            return
        }
        Issue.record("not found")
    }

    @Test("and the run that shows it is made smaller, and breaks the same check")
    func shrinks() throws {
        let report = Self.run(Hunt(flaw: .tokenReused, from: 1), 1)
        let violation = try #require(report.violation)
        var shrinker = try #require(ClusterShrinker(report, runsMax: 60))
        shrinker.shrink()
        #expect(shrinker.scenario.hosts <= report.scenario.hosts)
        #expect(shrinker.scenario.duration <= report.scenario.duration)
        #expect((shrinker.scenario.kept?.count ?? report.faults) < report.faults)
        var again = ClusterSimulation(shrinker.scenario)
        let repeated = again.run()
        #expect(repeated.violation?.check == violation.check)
        #expect(repeated.hash == shrinker.report.hash)
    }
}
