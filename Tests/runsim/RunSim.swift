import ArgumentParser
import FoundationEssentials
import Logging
import MeshEngine

@main struct RunSim: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "runsim",
        abstract:
            "Run the engine on three simulated nodes and their workers under seeded faults, and check its promises.")
    private static let seedsPerFlaw: UInt64 = 2_000

    @Option(help: "The first seed.") var seed: UInt64 = 1
    @Option(help: "How many seeds, from that one on.") var seeds: UInt32 = 1
    @Flag(help: "Print every fault, turn and step, with its virtual time.") var narrate = false
    @Flag(help: "Plant bugs against each promise, and fail unless its check catches them.") var planted = false

    @Option(help: "With --planted: only this bug.") var flaw: Flaw?

    func validate() throws {
        guard ProcessInfo.processInfo.environment["SWIFT_DETERMINISTIC_HASHING"] == "1" else {
            throw ValidationError("set SWIFT_DETERMINISTIC_HASHING=1, without which a seed does not replay")
        }
        guard self.seeds > 0, self.seed <= Int64.max else {
            throw ValidationError("--seeds is at least 1, and --seed at most \(Int64.max)")
        }
    }

    func run() throws {
        LoggingSystem.bootstrap { _ in SwiftLogNoOpLogHandler() }
        Scheduler.install()
        precondition(ContinuousClock.now == .now, "Swift's clocks are not virtual")
        let flaws = self.flaw.map { [$0] } ?? Flaw.allCases
        guard self.planted ? flaws.filter({ !self.catches($0) }).isEmpty : self.search() else {
            throw ExitCode(1)
        }
    }

    private func search() -> Bool {
        var (broken, runs, attempts, steps, firstEvents) = (0, 0, 0, 0, 0)
        var counts: [Checks.Event: Int] = [:]
        for seed in self.seed..<self.seed + UInt64(self.seeds) {
            let world = World(seed: seed, narrates: self.narrate)
            if let violation = world.run() {
                broken += 1
                print(
                    "BROKEN: \(violation.promise.rawValue): \(violation.detail); replay: runsim --seed \(seed) --narrate"
                )
            }
            if seed == self.seed { firstEvents = Scheduler.shared.eventCount }
            runs += world.checks.runs.count
            attempts += world.checks.runs.values.reduce(0) { $0 + $1.attempts }
            steps += world.checks.executions
            counts.merge(world.checks.counts, uniquingKeysWith: +)
        }
        print("\(self.seeds) seeds | \(broken) broken | runs \(runs) | attempts \(attempts) | steps \(steps)")
        print(Checks.Event.allCases.map { "\($0.rawValue) \(counts[$0] ?? 0)" }.joined(separator: " | "))
        _ = World(seed: self.seed).run()
        let replays = Scheduler.shared.eventCount == firstEvents
        if !replays {
            print("BROKEN: seed \(self.seed) does not replay; the engine must draw its random numbers from `Chance`")
        }
        return broken == 0 && replays
    }

    private func catches(_ flaw: Flaw) -> Bool {
        let seed = (self.seed..<self.seed + Self.seedsPerFlaw).first {
            World(seed: $0, flaw: flaw, narrates: self.narrate).run()?.promise == flaw.promise
        }
        print("\(flaw): \(seed.map { "caught in seed \($0)" } ?? "NOT CAUGHT") by '\(flaw.promise.rawValue)'")
        return seed != nil
    }
}
