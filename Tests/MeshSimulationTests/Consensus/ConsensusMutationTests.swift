import MeshRaft
import MeshSimulation
import Testing

/// Rules of consensus left out on purpose: a simulator that finds none of these proves nothing by finding nothing.
///
/// Each is looked for from a seed near the first that finds it, so that this takes
/// seconds.
@Suite("The checks of consensus find a rule left out")
struct ConsensusMutationTests {
    struct Hunt: Sendable {
        var flaw: RaftFlaw
        var from: UInt64
        var faults: ConsensusScenario.Faults = .swarm
        var operations = 20
    }

    static let hunts: [Hunt] = [
        Hunt(flaw: .voteNotSynced, from: 67),
        Hunt(flaw: .acknowledgedBeforeSync, from: 1),
        Hunt(flaw: .oldTermCommittedByCounting, from: 37),
        Hunt(flaw: .servesBeforeNoop, from: 1),
        Hunt(
            flaw: .truncatedConfigurationKept, from: 2,
            faults: .only([.reconfigure, .partition, .oneway, .crash, .transfer])),
        Hunt(flaw: .twoChangesAtOnce, from: 11, faults: .only([.reconfigure, .partition, .oneway, .crash])),
        Hunt(flaw: .noStickiness, from: 33),
        Hunt(flaw: .leaseKeptAfterTransfer, from: 3),
        Hunt(flaw: .leaseFromReceipt, from: 18, faults: .only([.pause, .partition, .lostleader]), operations: 50),
        Hunt(flaw: .replicaIsNode, from: 2),
        Hunt(flaw: .shortReplicaVotes, from: 1),
        Hunt(flaw: .conflictIgnored, from: 1),
    ]

    @Test("within 500 seeds", arguments: Self.hunts)
    func found(hunt: Hunt) {
        for seed in hunt.from..<hunt.from + 500 {
            var scenario = ConsensusScenario()
            scenario.seed = seed
            scenario.faults = hunt.faults
            scenario.operations = hunt.operations
            scenario.flaw = hunt.flaw
            var simulation = ConsensusSimulation(scenario)
            if simulation.run().violation != nil { return }
        }
        Issue.record("\(hunt.flaw.rawValue) was not found")
    }
}
