import MeshCore
import MeshRaft
import MeshSimulation
import Testing

@Suite("Simulated nodes with partitions")
struct ClusterSimulationTests {
    private func run(_ seed: UInt64, _ change: (inout ClusterScenario) -> Void = { _ in }) -> ClusterReport {
        var scenario = ClusterScenario()
        scenario.seed = seed
        scenario.duration = .seconds(40)
        scenario.operations = 60
        change(&scenario)
        var simulation = ClusterSimulation(scenario)
        return simulation.run()
    }

    @Test("do the same again from the same seed, and something else from another")
    func determinism() {
        let first = self.run(7) { $0.faults = .swarm }
        let again = self.run(7) { $0.faults = .swarm }
        #expect(first.hash == again.hash)
        #expect(first.counters.events == again.counters.events)
        #expect(first.hash != self.run(8) { $0.faults = .swarm }.hash)
    }

    @Test("grow their groups from one voter to three and serve everybody", arguments: 1..<4 as Range<UInt64>)
    func healthy(seed: UInt64) {
        let report = self.run(seed) { $0.groups = 6 }
        #expect(report.violation == nil)
        #expect(report.counters.begun >= 6 * 3)
        #expect(report.counters.writes > 1_000)
        #expect(report.counters.reads > 300)
        #expect(report.counters.processed > 1_000)
        #expect(report.counters.deliveries > 300)
    }

    @Test("keep their invariants under each kind of fault", arguments: ConsensusFault.allCases)
    func eachKind(kind: ConsensusFault) {
        let report = self.run(3) { $0.faults = .only([kind]) }
        #expect(report.violation == nil)
        #expect(report.counters.writes > 0)
    }

    @Test("keep their invariants under a swarm of faults", arguments: 1..<9 as Range<UInt64>)
    func swarm(seed: UInt64) {
        #expect(self.run(seed) { $0.faults = .swarm }.violation == nil)
    }

    @Test("reach the rare ways: snapshots, moves of replicas, transfers, short replicas")
    func reach() {
        var counters: [ClusterCounters] = []
        for seed in UInt64(1)...3 {
            counters.append(
                self.run(seed) { $0.faults = .only([.compaction, .reconfigure, .transfer, .crash]) }.counters)
            counters.append(self.run(seed) { $0.faults = .only([.losesynced, .power]) }.counters)
        }
        #expect(counters.contains { $0.snapshots > 0 })
        #expect(counters.contains { $0.removed > 2 })
        #expect(counters.contains { $0.transfers > 0 })
        #expect(counters.contains { $0.handovers > 0 })
        #expect(counters.contains { $0.programs > 0 })
        #expect(counters.contains { $0.shortReplicas > 0 })
        #expect(counters.contains { $0.sessions > 0 })
        #expect(counters.contains { $0.retries > 0 })
    }

    @Test("lose nothing when a node is wiped, joins again, and is evicted early or late")
    func wipes() {
        let reports = (UInt64(1)...8).map { self.run($0) { $0.faults = .only([.wipe, .crash]) } }
        #expect(reports.allSatisfy { $0.violation == nil })
        #expect(reports.contains { $0.counters.wipes > 0 && $0.counters.evictions > 0 })
    }

    @Test("are asked as much while they cannot answer")
    func openLoop() {
        let counters = self.run(1) { $0.faults = .only(Set(ConsensusFault.allCases)) }.counters
        // 60 a second, from the first to the 34th.
        #expect((1_880...2_080).contains(counters.operations))
        #expect(counters.unanswered > 200)
    }

    @Test("come to each point of buggify, and keep their invariants", arguments: Buggify.Point.allCases)
    func buggify(point: Buggify.Point) {
        func run(_ seed: UInt64, _ points: [Buggify.Point]) -> ClusterReport {
            self.run(seed) { ($0.faults, $0.points) = (.only([.buggify, .transfer, .slowdisk, .idle]), points) }
        }
        // Some points are open for milliseconds, and not every run meets them.
        let isReached = (UInt64(2)...6).contains { seed in
            let forced = run(seed, [point])
            #expect(forced.violation == nil)
            // To ask changes nothing, so the runs part only where a path was forced.
            return forced.hash != run(seed, []).hash
        }
        #expect(isReached)
    }

    @Test("that rest cost heartbeats and nothing else")
    func idle() {
        // With more groups, the others would be asked instead.
        let busy = self.run(1) { $0.groups = 1 }
        let idle = self.run(1) { ($0.groups, $0.faults) = (1, .only([.idle])) }
        #expect(idle.violation == nil)
        #expect(idle.counters.messages < busy.counters.messages * 3 / 4)
    }

    /// Rules left out on purpose: the whole node must not hide them from the checks.
    @Test(
        "are seen to break a rule that was left out",
        arguments: [RaftFlaw.acknowledgedBeforeSync, .conflictIgnored, .sleepersAlwaysRenewed])
    func flaws(flaw: RaftFlaw) {
        for seed in UInt64(1)...30 {
            let report = self.run(seed) {
                // Only groups that sleep can show the last one.
                $0.faults = flaw == .sleepersAlwaysRenewed ? .only([.idle, .transfer]) : .swarm
                $0.flaw = flaw
            }
            if report.violation != nil { return }
        }
        Issue.record("\(flaw.rawValue) was not found")
    }
}
