import MeshCore
import MeshSimulation
import Testing

@Suite("Simulated members that cannot be dialled")
struct UndialledMemberTests {
    private func run(_ seed: UInt64, _ change: (inout Scenario) -> Void = { _ in }) -> RunReport {
        var scenario = Scenario()
        (scenario.seed, scenario.members, scenario.workstations) = (seed, 12, 6)
        scenario.duration = .seconds(150)
        change(&scenario)
        var simulation = MembershipSimulation(scenario)
        return simulation.run()
    }

    @Test("are never suspected, however many of the members they are", arguments: [(5, 2), (12, 9), (30, 6)])
    func quiet(members: Int, workstations: Int) {
        for seed in UInt64(1)...2 {
            let report = self.run(seed) { ($0.members, $0.workstations) = (members, workstations) }
            #expect(report.violation == nil, "seed \(seed)")
        }
    }

    @Test("are not suspected while others come and go", arguments: 1..<7 as Range<UInt64>)
    func ordinaryLife(seed: UInt64) {
        #expect(self.run(seed) { $0.faults = .only([.crash, .power, .leave, .join, .news, .drift]) }.violation == nil)
    }

    @Test("agree with the others after a swarm of faults", arguments: 1..<9 as Range<UInt64>)
    func swarm(seed: UInt64) {
        #expect(self.run(seed) { $0.faults = .swarm }.violation == nil)
    }

    /// In these runs, a workstation without UDP has lost a server and must hear of a refutation over its streams.
    @Test("do not call a living one dead after a power cut", arguments: [753, 810] as [UInt64])
    func refutation(seed: UInt64) {
        let report = self.run(seed) {
            ($0.workstations, $0.faults, $0.hardEvidence) = (9, .only([.power]), false)
            $0.duration = .seconds(120)
        }
        #expect(report.violation == nil)
    }

    @Test("join after a mass restart in which one seed stays silent")
    func silentSeed() {
        let kinds: Set<FaultKind> = [.crash, .power, .massrestart, .leave, .wipe, .drift, .join, .news]
        #expect(self.run(23) { $0.faults = .only(kinds) }.violation == nil)
    }

    /// A reset from a workstation's host cannot be confirmed by a refused connection, so neither side has hard evidence.
    @Test("are found dead as quickly as members that can be dialled", arguments: [FaultKind.crash, .power])
    func detection(kind: FaultKind) throws {
        func median(workstations: Int) throws -> Duration {
            let reports = (UInt64(1)...12).map { seed in
                self.run(seed) {
                    ($0.workstations, $0.faults, $0.hardEvidence) = (workstations, .only([kind]), false)
                    $0.duration = .seconds(110)
                }
            }
            #expect(reports.compactMap(\.violation) == [])
            return try #require(RunReport.percentile(50, of: reports.flatMap(\.detections)))
        }
        let (hidden, dialled) = (try median(workstations: 9), try median(workstations: 0))
        #expect(hidden <= dialled + .seconds(1))
    }

    /// The faults of this seed kill all three servers.
    @Test("may call each other dead once no server is left, but must still find the servers dead")
    func noServer() {
        let report = self.run(140) { ($0.workstations, $0.crashes) = (9, 4) }
        #expect(report.violation == nil)
        #expect(report.falsePositives.onImpaired > 0)
        let planted = self.run(140) {
            ($0.workstations, $0.crashes, $0.hardEvidence, $0.mutation) = (9, 4, false, .endlessSuspicion)
        }
        #expect(planted.violation != nil)
    }

    /// In these runs, a member is killed while others have restarted and do not know it.
    @Test("need no verdict from a node that never heard of them", arguments: [3, 4, 20] as [UInt64])
    func neverHeardOf(seed: UInt64) {
        let report = self.run(seed) {
            ($0.members, $0.workstations, $0.crashes) = (8, 5, 3)
            $0.faults = .only([.crash, .power, .massrestart, .leave, .wipe, .drift, .join, .news])
        }
        #expect(report.violation == nil)
    }

    /// In 1578 its seed knows nobody yet and is killed. In 1046 its last server dies just after another has returned.
    @Test("find another server after a mass restart", arguments: [1046, 1578] as [UInt64])
    func anotherServer(seed: UInt64) {
        let report = self.run(seed) {
            ($0.members, $0.workstations, $0.crashes) = (8, 4, 3)
            $0.faults = .only([.crash, .power, .massrestart, .leave, .wipe, .drift, .join, .news])
        }
        #expect(report.violation == nil)
    }

    @Test("are suspected if no witness is asked, and the check finds that")
    func unusedStreams() {
        #expect(self.run(1) { $0.mutation = .unusedStreams }.violation?.check == MembershipSimulation.workstationCheck)
    }

    @Test("outlive their death if a witness reports without an answer, and the check finds that")
    func staleWitness() {
        let report = self.run(1) { ($0.mutation, $0.crashes, $0.workstations) = (.staleWitness, 4, 9) }
        #expect(report.violation?.check == "detection within its bound")
    }
}
