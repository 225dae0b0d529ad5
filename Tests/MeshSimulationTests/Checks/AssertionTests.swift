import MeshCore
import MeshMailboxes
import MeshRaft
import MeshSimulation
import Testing

// A release build drops `assert`, and the message of a `precondition`.
#if DEBUG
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
                (PartitionFlaw.tokenReused, "is not greater than the last"),
                (.staleTurnApplied, "commits with the stale fencing token"),
                (.failureOvertaken, "is not at the head of the mailbox"),
                (.failedBytesCounted, "but its mailboxes by"),
            ])
        func partition(flaw: PartitionFlaw, message: String) async {
            let result = await #expect(processExitsWith: .failure, observing: [\.standardErrorContent]) {
                [name = flaw.rawValue as String] in
                var scenario = ClusterScenario()
                scenario.duration = .seconds(30)
                scenario.faults = .only(.init(ConsensusFault.allCases))
                scenario.partitionFlaw = PartitionFlaw(rawValue: name)
                scenario.stopsAtFlaw = true
                // The first seed that reaches the bug ends the process.
                for seed in 1...20 as ClosedRange<UInt64> {
                    scenario.seed = seed
                    var simulation = ClusterSimulation(scenario)
                    _ = simulation.run()
                }
            }
            let errors = String(decoding: result?.standardErrorContent ?? [], as: UTF8.self)
            #expect(errors.contains(message))
        }
    }
#endif
