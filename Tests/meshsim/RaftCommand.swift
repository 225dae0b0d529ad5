internal import ArgumentParser
internal import MeshSimulation

struct RaftCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "raft",
        abstract: "Run groups of the consensus core and check its invariants.",
        discussion: """
            What is simulated: the production Raft values and heartbeats of every node with their encoded messages, a \
            network that delays, loses, doubles and reorders them, disks whose fsync takes time and that lose what was \
            not synced, clocks, processes that stop and die, clients that write and read registers, and an operator that \
            changes the replicas.

            Faults: \(ConsensusFault.allCases.map(\.rawValue).joined(separator: ", ")).
            """)

    @OptionGroup var series: SeriesOptions

    @Option(help: "Groups, each of three to five of the hosts.")
    var groups = 2

    @Option(help: "Client operations per virtual second and group.")
    var operations = 20

    @Option(help: "Plant this bug, which an assertion or a check should find.")
    var flaw: RaftFlawName?

    func validate() throws {
        try self.flaw?.validate()
        guard (1...ConsensusScenario.groupsMax).contains(self.groups) else {
            throw ValidationError("--groups \(self.groups): 1 to \(ConsensusScenario.groupsMax) are possible")
        }
        guard (1...10_000).contains(self.operations) else {
            throw ValidationError("--operations \(self.operations): 1 to 10000 per second are possible")
        }
    }

    func run() async throws {
        var broken: [UInt64] = []
        var (elections, writes, reads, messages) = (0, 0, 0, 0)
        let processorBefore = Console.processorTime
        await self.series.seedSeries.run {
            self.perform(self.scenario(seed: $0))
        } tell: { report, cpu in
            self.series.tell(report.line(cpu: cpu), report.violation, replay: report.scenario.commandLine)
            elections += report.counters.elections
            writes += report.counters.writes
            reads += report.counters.reads
            messages += report.counters.messages
            if report.violation != nil { broken.append(report.scenario.seed) }
        }
        if self.series.seeds > 1 {
            var parts = ["elections \(elections)"]
            parts += ["writes \(writes)", "reads \(reads)", "messages \(messages)"]
            parts.append("cpu \((Console.processorTime - processorBefore).inSeconds)")
            Console.say(summaryLine(runs: self.series.seeds, broken: broken, figures: parts))
        }
        if !broken.isEmpty { throw ExitCode(1) }
    }

    private func scenario(seed: UInt64) -> ConsensusScenario {
        var scenario = ConsensusScenario()
        scenario.hosts = self.series.nodes
        scenario.groups = self.groups
        scenario.seed = seed
        scenario.duration = self.series.minutes.duration
        scenario.operations = self.operations
        scenario.faults = self.series.faults.faults
        scenario.flaw = self.flaw?.flaw
        scenario.stopsAtFlaw = true
        return scenario
    }

    /// On whatever thread; returns what the run has cost.
    private func perform(_ scenario: ConsensusScenario) -> (report: ConsensusReport, cpu: Duration) {
        let before = Console.threadTime
        var simulation = ConsensusSimulation(scenario, narrating: self.series.narrate)
        simulation.runNarrating(for: scenario.duration)
        let report = simulation.finish()
        simulation.printNarrative()
        return (report, Console.threadTime - before)
    }
}

extension ConsensusReport {
    fileprivate func line(cpu: Duration) -> String {
        [
            "seed \(self.scenario.seed)",
            "virtual \(self.virtualTime.inSeconds)",
            "events \(self.counters.events)",
            "messages \(self.counters.messages)",
            "heartbeats \(self.counters.heartbeats)",
            "elections \(self.counters.elections)",
            "writes \(self.counters.writes)",
            "reads \(self.counters.reads)",
            "snapshots \(self.counters.snapshots)",
            "changes \(self.counters.changes)",
            "transfers \(self.counters.transfers)",
            "trace \(String(self.hash, radix: 16))",
            "cpu \(cpu.inSeconds)",
            "x\(Int(self.virtualTime / max(cpu, .milliseconds(1))))",
            self.kinds.isEmpty ? nil : "faults " + self.kinds.map(\.rawValue).joined(separator: ","),
            self.violation == nil ? "ok" : "BROKEN",
        ].compactMap(\.self).joined(separator: " | ")
    }
}

extension ConsensusScenario {
    /// The line that runs exactly this again.
    fileprivate var commandLine: String {
        var words = ["meshsim raft --nodes \(self.hosts) --groups \(self.groups) --seed \(self.seed)"]
        let milliseconds = self.duration / .milliseconds(1)
        words.append("--minutes \(milliseconds / 60_000) --operations \(self.operations)")
        words.append(self.faults.argument)
        if let flaw = self.flaw { words.append("--flaw \(flaw)") }
        return words.joined(separator: " ")
    }
}

extension ConsensusScenario.Faults {
    /// As on the command line; nil for none.
    var argument: String {
        let names =
            switch self {
            case .swarm: ["swarm"]
            case .only([]): ["none"]
            case .only(let kinds): ConsensusFault.allCases.filter(kinds.contains).map(\.rawValue)
            }
        return "--faults \(names.joined(separator: ","))"
    }
}
