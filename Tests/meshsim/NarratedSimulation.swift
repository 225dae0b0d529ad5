internal import MeshSimulation

/// What the three commands need of their simulations.
protocol NarratedSimulation {
    var now: VirtualTime { get }
    var violation: Violation? { get }
    var narrative: Narrative { get set }

    mutating func run(until end: VirtualTime)
}

extension NarratedSimulation {
    /// Stops early at a violation. The narrative is printed after each virtual second.
    mutating func runNarrating(for duration: Duration) {
        let end = VirtualTime.zero + duration
        while self.now < end, self.violation == nil {
            self.run(until: min(end, self.now + .seconds(1)))
            self.printNarrative()
        }
    }

    mutating func printNarrative() {
        for line in self.narrative.drain() { Console.say(line) }
    }
}

extension ClusterSimulation: NarratedSimulation {}

extension ConsensusSimulation: NarratedSimulation {
    var violation: Violation? { self.checks.violation }
}

extension MembershipSimulation: NarratedSimulation {
    var violation: Violation? { self.checks.violation }
}

/// The last line of a series of runs.
func summaryLine(runs: Int, broken: [UInt64], figures: [String]) -> String {
    let seedsShownMax = 20
    var parts = ["\(runs) runs", "\(broken.count) broken"] + figures
    if !broken.isEmpty {
        parts.append("broken seeds " + broken.prefix(seedsShownMax).map(String.init).joined(separator: ","))
    }
    return parts.joined(separator: " | ")
}
