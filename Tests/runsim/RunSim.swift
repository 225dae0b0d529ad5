import ArgumentParser
import FoundationEssentials
import Logging
import MeshEngine
import MeshJournal

@main struct RunSim: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "runsim",
        abstract:
            "Run the engine on three simulated nodes and their workers under seeded faults, and check its promises.")

    @Argument(help: "What the seeds generate.") var subject = Subject.programs
    @Option(help: "The first seed.") var seed: UInt64 = 1
    @Option(help: "How many seeds, from that one on.") var seeds: UInt32 = 1
    @Flag(help: "Print every fault, turn and step, with its virtual time.") var narrate = false
    @Flag(help: "Plant bugs against each promise, and fail unless its check catches them.") var planted = false

    @Option(help: "With --planted: only this bug.") var flaw: Flaw?
    @Option(help: "Search past a known fault of this promise.", transform: Self.promise) var ignore: [Promise] = []

    private static func promise(named name: String) throws -> Promise {
        guard let promise = Promise.allCases.first(where: { "\($0)" == name }) else {
            throw ValidationError("use one of: " + Promise.allCases.map { "\($0)" }.joined(separator: ", "))
        }
        return promise
    }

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
        let flaws = self.flaw.map { [$0] } ?? Flaw.allCases.filter { $0.subject == self.subject }
        guard self.planted ? flaws.filter({ !self.catches($0) }).isEmpty : self.search() else {
            throw ExitCode(1)
        }
    }

    private func search() -> Bool {
        var (broken, firstEvents) = (0, 0)
        var totals: [(name: String, count: Int)] = []
        for seed in self.seed..<self.seed + UInt64(self.seeds) {
            let world = World(self.subject, seed: seed, ignoring: self.ignore, narrates: self.narrate)
            if let violation = world.run() {
                broken += 1
                let replay = "runsim \(self.subject) --seed \(seed) --narrate"
                print("BROKEN: \(violation.promise.rawValue): \(violation.detail); replay: \(replay)")
            }
            if seed == self.seed { firstEvents = Scheduler.shared.eventCount }
            let own = world.scenario.totals
            totals = totals.isEmpty ? own : zip(totals, own).map { ($0.name, $0.count + $1.count) }
        }
        print("\(self.seeds) seeds | \(broken) broken")
        print(totals.map { "\($0.name) \($0.count)" }.joined(separator: " | "))
        _ = World(self.subject, seed: self.seed, ignoring: self.ignore).run()
        let replays = Scheduler.shared.eventCount == firstEvents
        if !replays {
            print("BROKEN: seed \(self.seed) does not replay; the engine must draw its random numbers from `Chance`")
        }
        return broken == 0 && replays
    }

    private func catches(_ flaw: Flaw) -> Bool {
        let count: UInt64 = flaw.subject == .programs ? 2_000 : flaw.subject == .retries ? 300 : 100
        let seed = (self.seed..<self.seed + count).first {
            World(flaw.subject, seed: $0, flaw: flaw, narrates: self.narrate).run()?.promise == flaw.promise
        }
        print("\(flaw): \(seed.map { "caught in seed \($0)" } ?? "NOT CAUGHT") by '\(flaw.promise.rawValue)'")
        return seed != nil
    }
}
