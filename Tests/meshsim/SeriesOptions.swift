internal import ArgumentParser
internal import MeshSimulation

/// The options that `raft` and `cluster` share.
struct SeriesOptions: ParsableArguments {
    @Option(help: "Hosts, 3 to \(ConsensusScenario.hostsMax).")
    var nodes = 5

    @Option(help: "The first seed.")
    var seed: UInt64 = 1

    @Option(help: "How many seeds, from that one on.")
    var seeds = 1

    @Option(help: "How many seeds run at once; what is printed does not depend on it.")
    var jobs = SeedSeries.processors

    @Option(help: "Virtual minutes, fractions allowed. The last 16 seconds are without faults.")
    var minutes = Minutes(1)

    @Option(
        help: ArgumentHelp(
            "Kinds of fault: none, all, swarm (each in half of the seeds), or a list.", valueName: "list"))
    var faults = FaultList<ConsensusFault>(faults: .swarm)

    @Flag(help: "Print every fault, change of role and request to the operator, with its virtual time.")
    var narrate = false

    @Flag(help: "Of many seeds, print only those that break something, and the sum.")
    var quiet = false

    /// A narrated run prints while it happens, so no other may run beside it.
    var seedSeries: SeedSeries { SeedSeries(first: self.seed, count: self.seeds, jobs: self.narrate ? 1 : self.jobs) }

    func validate() throws {
        guard (3...ConsensusScenario.hostsMax).contains(self.nodes) else {
            throw ValidationError("--nodes \(self.nodes): 3 to \(ConsensusScenario.hostsMax) hosts can be simulated")
        }
        guard self.seeds >= 1, self.seed.addingReportingOverflow(UInt64(self.seeds)).overflow == false else {
            throw ValidationError("--seed \(self.seed) --seeds \(self.seeds): at least one, and up to \(UInt64.max)")
        }
        guard (1...256).contains(self.jobs) else {
            throw ValidationError("--jobs \(self.jobs): 1 to 256 can run at once")
        }
        guard self.minutes.duration >= .seconds(30) else {
            throw ValidationError("--minutes: at least 0.5, since the last 16 seconds are without faults")
        }
    }

    func tell(_ line: String, _ violation: Violation?, replay command: String) {
        if !self.quiet || violation != nil { Console.say(line) }
        if let violation { Console.say("  \(violation)\n  replay: \(command) --narrate") }
    }
}
