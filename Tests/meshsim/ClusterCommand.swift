internal import ArgumentParser
internal import MeshSimulation

struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster",
        abstract: "Run whole nodes: the production shards with their groups, frames and heartbeats.",
        discussion: """
            Like raft, and beside it: the shards that host the groups on each node, each on a thread of its own, the heartbeats \
            that they share, batching of frames and of jobs for the disk, groups that begin on one node and grow to three, and \
            the meta group that places them. The others are partitions, with programs on their hosts: clients with idempotency keys, sessions \
            or neither write and read registers, queues and counters, and send messages to actors that pass them on, from \
            partition to partition, at once, delayed, or by timers. What clients saw and what actors wrote down is judged at \
            the end.

            Faults: \(ConsensusFault.allCases.map(\.rawValue).joined(separator: ", ")).
            """)

    @OptionGroup var series: SeriesOptions

    @Option(help: "Partitions, each a group on three of the hosts; the meta group is one more.")
    var groups = 4

    @Option(help: "Shards of each node, 1 to \(ClusterScenario.shardsMax).")
    var shards = 2

    @Option(help: "So many of the nodes come and go, with or without --no-replicas.")
    var workstations = 0

    @Option(help: "The disks of so many nodes hang at the same moment, for up to two minutes, and then return.")
    var hungDisks = 0

    @Option(help: "Operations that clients begin in a virtual second, whether or not earlier ones are answered.")
    var operations = 100

    @Flag(help: "With --methods: further actors destroy themselves.")
    var lives = false

    @Flag(help: "Clients call, send to and read actors with methods instead, in bursts.")
    var methods = false

    @Flag(help: "With --methods: the actors emit events, and have listeners.")
    var listeners = false

    @Flag(help: "Idempotency keys name slots, and late copies of their messages arrive.")
    var slots = false

    @Flag(help: "With --methods: the actors write rows, and read them during their turns.")
    var rows = false

    @Option(help: "Plant this bug, which an assertion or a check should find.")
    var flaw: PartitionFlawName?

    @Option(
        help: ArgumentHelp(
            "Of the faults drawn, only these happen: what a shrunk run says, such as 0-3,7; or none.",
            valueName: "places"))
    var keep: PlaceList?

    @Flag(inversion: .prefixedNo, help: "Make the first run that breaks something smaller, which takes up to 200 runs.")
    var shrink = true

    func validate() throws {
        try self.flaw?.validate()
        guard self.workstations == 0 || self.workstations > 0 && self.series.nodes - self.workstations >= 3 else {
            throw ValidationError("--workstations \(self.workstations): three of the nodes must remain")
        }
        guard self.hungDisks >= 0, self.hungDisks <= self.series.nodes else {
            throw ValidationError("--hung-disks \(self.hungDisks): 0 to \(self.series.nodes) are possible")
        }
        guard (1...ClusterScenario.groupsMax).contains(self.groups) else {
            throw ValidationError("--groups \(self.groups): 1 to \(ClusterScenario.groupsMax) are possible")
        }
        guard (1...ClusterScenario.shardsMax).contains(self.shards) else {
            throw ValidationError("--shards \(self.shards): 1 to \(ClusterScenario.shardsMax) are possible")
        }
        guard (1...10_000).contains(self.operations) else {
            throw ValidationError("--operations \(self.operations): 1 to 10000 per second are possible")
        }
    }

    func run() async throws {
        var broken: [UInt64] = []
        var (asked, writes, reads, elections, moved, undecided) = (0, 0, 0, 0, 0, 0)
        var paths: [MethodPath: Int] = [:]
        let before = (cpu: Console.processorTime, wall: ContinuousClock.now)
        await self.series.seedSeries.run {
            self.perform(self.scenario(seed: $0))
        } tell: { report, cpu in
            self.series.tell(report.line(cpu: cpu), report.violation, replay: report.scenario.commandLine)
            asked += report.counters.operations
            writes += report.counters.writes
            reads += report.counters.reads
            elections += report.counters.elections
            moved += report.counters.removed
            undecided += report.counters.undecided
            paths.merge(report.methodPaths, uniquingKeysWith: +)
            guard report.violation != nil else { return }
            broken.append(report.scenario.seed)
            // Whoever looks at one run has it as small as he wants it.
            if self.shrink, !self.series.narrate, broken.count == 1 { self.shrink(report) }
        }
        if self.series.seeds > 1 {
            let (cpu, wall) = (Console.processorTime - before.cpu, ContinuousClock.now - before.wall)
            let virtual = self.series.minutes.duration * self.series.seeds
            var parts = ["elections \(elections)", "writes \(writes)"]
            parts += ["reads \(reads)", "moved \(moved)", "wall \(wall.inSeconds)", "cpu \(cpu.inSeconds)"]
            parts.append("x\(Int(virtual / cpu)) a processor, x\(Int(virtual / wall)) together")
            let seconds =
                (self.scenario(seed: self.series.seed).quietAt - ClusterScenario.firstArrival) * self.series.seeds
                / .seconds(1)
            parts.append("asked \(Int((Double(asked) / seconds).rounded()))/s")
            parts.append("answered \(Int((Double(writes + reads) / seconds).rounded()))/s")
            if undecided > 0 { parts.append("undecided \(undecided)") }
            Console.say(summaryLine(runs: self.series.seeds, broken: broken, figures: parts))
        }
        if self.methods { Console.say(MethodPath.allCases.map { "\($0) \(paths[$0] ?? 0)" }.joined(separator: " | ")) }
        if !broken.isEmpty { throw ExitCode(1) }
    }

    private func scenario(seed: UInt64) -> ClusterScenario {
        var scenario = ClusterScenario()
        scenario.hosts = self.series.nodes
        scenario.workstations = self.workstations
        scenario.hungDisks = self.hungDisks
        scenario.groups = self.groups
        scenario.shards = self.shards
        scenario.seed = seed
        scenario.duration = self.series.minutes.duration
        scenario.hasLives = self.lives
        scenario.hasListeners = self.listeners
        scenario.operations = self.operations
        scenario.hasMethods = self.methods
        scenario.hasSlots = self.slots
        scenario.hasRows = self.rows
        scenario.faults = self.series.faults.faults
        scenario.kept = self.keep?.places
        scenario.partitionFlaw = self.flaw?.flaw
        scenario.stopsAtFlaw = true
        return scenario
    }

    private func shrink(_ report: ClusterReport) {
        guard var shrinker = ClusterShrinker(report) else { return }
        shrinker.shrink()
        let faults = shrinker.scenario.kept?.count ?? shrinker.report.faults
        Console.say("  shrunk in \(shrinker.runs) runs to \(faults) of \(report.faults) faults")
        if let violation = shrinker.report.violation { Console.say("  \(violation)") }
        Console.say("  replay: \(shrinker.scenario.commandLine) --narrate")
    }

    /// On whatever thread; returns what the run has cost.
    private func perform(_ scenario: ClusterScenario) -> (report: ClusterReport, cpu: Duration) {
        let before = Console.threadTime
        var simulation = ClusterSimulation(scenario, narrating: self.series.narrate)
        simulation.runNarrating(for: scenario.duration)
        let report = simulation.finish()
        simulation.printNarrative()
        return (report, Console.threadTime - before)
    }
}

extension ClusterReport {
    fileprivate func line(cpu: Duration) -> String {
        [
            "seed \(self.scenario.seed)",
            "virtual \(self.virtualTime.inSeconds)",
            "events \(self.counters.events)",
            "turns \(self.counters.turns)",
            "frames \(self.counters.frames)",
            "messages \(self.counters.messages)",
            "elections \(self.counters.elections)",
            "operations \(self.counters.operations)",
            "writes \(self.counters.writes)",
            "reads \(self.counters.reads)",
            "snapshots \(self.counters.snapshots)",
            "begun \(self.counters.begun)",
            "removed \(self.counters.removed)",
            "transfers \(self.counters.transfers)",
            "programs \(self.counters.programs)",
            "turns of actors \(self.counters.partitionTurns)",
            "deliveries \(self.counters.deliveries)",
            "processed \(self.counters.processed)",
            "retries \(self.counters.retries)",
            "unknown \(self.counters.unanswered)",
            "dead letters \(self.counters.deadLetters)",
            self.scenario.hasListeners
                ? "listened \(self.counters.listenerConnections) times, to \(self.counters.listenerEvents) events and "
                    + "\(self.counters.listenerGaps) gaps" : nil,
            self.counters.silences == 0 ? nil : "silences \(self.counters.silences)",
            self.counters.undecided == 0 ? nil : "undecided \(self.counters.undecided)",
            "trace \(String(self.hash, radix: 16))",
            "cpu \(cpu.inSeconds)",
            "x\(Int(self.virtualTime / max(cpu, .milliseconds(1))))",
            self.kinds.isEmpty ? nil : "faults " + self.kinds.map(\.rawValue).joined(separator: ","),
            self.violation == nil ? "ok" : "BROKEN",
        ].compactMap(\.self).joined(separator: " | ")
    }
}

extension ClusterScenario {
    /// The line that runs exactly this again.
    fileprivate var commandLine: String {
        let size = "--nodes \(self.hosts) --groups \(self.groups) --shards \(self.shards) --seed \(self.seed)"
        let milliseconds = self.duration / .milliseconds(1)
        let load =
            "--operations \(self.operations)" + (self.hasMethods ? " --methods" : "")
            + (self.hasSlots ? " --slots" : "") + (self.hasRows ? " --rows" : "")
        let words = [
            "meshsim cluster" + (self.hasLives ? " --lives" : ""), size, "--minutes \(milliseconds / 60_000) \(load)",
        ]
        let kept = self.kept.map { "--keep \(PlaceList(places: $0))" }
        let workstations = self.workstations == 0 ? nil : "--workstations \(self.workstations)"
        let hung = self.hungDisks == 0 ? nil : "--hung-disks \(self.hungDisks)"
        let flaw = self.partitionFlaw.map { "--flaw \($0)" }
        let listeners = self.hasListeners ? "--listeners" : nil
        return (words + [listeners, workstations, hung, self.faults.argument, kept, flaw].compactMap(\.self)).joined(
            separator: " ")
    }
}

/// `0-3,7`, or `none`: places in a plan of faults.
struct PlaceList: ExpressibleByArgument, CustomStringConvertible {
    private static let placeMax = 100_000

    var places: Set<Int>

    init(places: Set<Int>) { self.places = places }

    init?(argument: String) {
        self.places = []
        guard argument != "none" else { return }
        for part in argument.split(separator: ",", omittingEmptySubsequences: false) {
            let ends = part.split(separator: "-", omittingEmptySubsequences: false).map { Int($0) }
            guard (1...2).contains(ends.count), case let first? = ends[0], case let last? = ends[ends.count - 1],
                first <= last, last <= Self.placeMax
            else { return nil }
            self.places.formUnion(first...last)
        }
    }

    var description: String {
        var parts: [String] = []
        var start: Int?
        for place in self.places.sorted() {
            if start == nil { start = place }
            guard let first = start, !self.places.contains(place + 1) else { continue }
            parts.append(first == place ? "\(place)" : "\(first)-\(place)")
            start = nil
        }
        return parts.isEmpty ? "none" : parts.joined(separator: ",")
    }
}
