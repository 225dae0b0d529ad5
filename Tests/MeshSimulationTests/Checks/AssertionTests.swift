import MeshCore
import MeshMailboxes
import MeshRaft
import MeshSimulation
import Testing

// A release build drops `assert`, and the message of a `precondition`.
#if DEBUG
    /// Each seed reaches its bug early. After a change to the simulator, `meshsim --flaw NAME --seeds 100` finds another.
    @Suite("A planted bug stops the simulator at an assertion", .serialized)
    struct AssertionTests {
        @Test(
            "in consensus",
            arguments: [
                (RaftFlaw.commitPastLog, "is past the end of the log"),
                (.twoChangesAtOnce, "may lack committed entries"),
            ])
        func consensus(flaw: RaftFlaw, message: String) async {
            let result = await #expect(processExitsWith: .failure, observing: [\.standardErrorContent]) {
                [name = flaw.rawValue as String] in
                var scenario = ConsensusScenario()
                scenario.faults = .only([.reconfigure, .partition, .oneway, .crash])
                scenario.flaw = RaftFlaw(rawValue: name)
                scenario.stopsAtFlaw = true
                var simulation = ConsensusSimulation(scenario)
                _ = simulation.run()
            }
            let errors = String(decoding: result?.standardErrorContent ?? [], as: UTF8.self)
            #expect(errors.contains(message))
        }

        @Test(
            "in a partition",
            arguments: [
                (PartitionFlaw.tokenReused, 1 as UInt64, "is not greater than the last"),
                (.staleTurnApplied, 5, "commits with the stale fencing token"),
                (.failureOvertaken, 1, "is not at the head of the mailbox"),
                (.failedBytesCounted, 1, "but its mailboxes by"),
            ])
        func partition(flaw: PartitionFlaw, seed: UInt64, message: String) async {
            let result = await #expect(processExitsWith: .failure, observing: [\.standardErrorContent]) {
                [name = flaw.rawValue as String, seed = seed as UInt64] in
                var scenario = ClusterScenario()
                scenario.seed = seed
                scenario.duration = .seconds(30)
                scenario.faults = .only(.init(ConsensusFault.allCases))
                scenario.partitionFlaw = PartitionFlaw(rawValue: name)
                scenario.stopsAtFlaw = true
                var simulation = ClusterSimulation(scenario)
                _ = simulation.run()
            }
            let errors = String(decoding: result?.standardErrorContent ?? [], as: UTF8.self)
            #expect(errors.contains(message))
        }
    }
#endif
