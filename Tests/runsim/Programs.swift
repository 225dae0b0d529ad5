@testable import MeshEngine
@testable import MeshJournal

/// What the function of one run does.
struct Program {
    enum Operation {
        case step(Step)
        case sleep(milliseconds: Int)
        case receive
        case child(agent: String, program: Int)
        case parallel([[Operation]])
        /// Only in a node.
        case race([Operation])
    }

    struct Step {
        static let triesMax = 3

        var mode: Attempt.StepMode
        var milliseconds: Int
        /// How long the code before the step takes, in milliseconds.
        var delay = 0
        /// Only in a worker: how many tries fail without an effect, and whether the effect has an undo.
        var failures = 0
        var hasUndo = false
    }

    var operations: [Operation]
    var signals = 0
    /// Neither it nor an ancestor is canceled, has a timeout or may fail.
    var mustComplete = true
}

/// The generated programs of one seed. The first is that of scheduled runs.
struct Programs {
    /// What a program inherits from its parent.
    private struct Place {
        var depth = 0
        /// A run under the limit calls no limited agent, which would be a deadlock.
        var isLimited = false
        var mustComplete = true
        var mayFail = false
    }

    private var all = [Program(operations: [])]
    private let hasWorkers: Bool
    /// Some seeds have only lazy steps, which rely on the lease alone.
    private let modes: [Attempt.StepMode] = Scheduler.shared.chance(30) ? [.lazy] : [.plain, .once, .lazy]
    private let scheduler = Scheduler.shared

    init(hasWorkers: Bool) { self.hasWorkers = hasWorkers }

    subscript(index: Int) -> Program { self.all[index] }

    mutating func addRoot() -> (agent: String, program: Int, isCanceled: Bool) {
        let agent = self.scheduler.pick(
            self.hasWorkers
                ? ["worker", "worker", "worker", "worker-undoing", "worker-undoing", "worker-timed", "plain"]
                : ["plain", "plain", "plain", "limited", "limited", "timed"])
        let isCanceled = self.scheduler.chance(self.hasWorkers ? 45 : 15)
        let mayFail = self.hasWorkers && self.scheduler.chance(agent == "worker-undoing" ? 60 : 10)
        let place = Place(mustComplete: !isCanceled && !mayFail && !agent.hasSuffix("timed"), mayFail: mayFail)
        let program = self.add(for: agent, at: place)
        // A worker's steps are short, and most cancels would come after the last.
        if isCanceled, self.hasWorkers { self.all[program].operations.append(.sleep(milliseconds: 2_000)) }
        return (agent, program, isCanceled)
    }

    private mutating func add(for agent: String, at place: Place) -> Int {
        var (place, signals) = (place, 0)
        place.isLimited = place.isLimited || agent == "limited"
        let operations = self.operations(at: place, inWorker: agent.hasPrefix("worker"), place.depth == 0, &signals)
        self.all.append(Program(operations: operations, signals: signals, mustComplete: place.mustComplete))
        return self.all.count - 1
    }

    private mutating func operations(at place: Place, inWorker: Bool, _ isRoot: Bool, _ signals: inout Int)
        -> [Program.Operation]
    {
        let scheduler = self.scheduler
        var inner = place
        inner.depth += 1
        return (0..<scheduler.draw(1...(place.depth == 0 ? 4 : 2)) + (inWorker ? 1 : 0)).map { _ in
            switch scheduler.draw(0...(self.modes.count == 1 ? 30 : inWorker ? 14 : 10)) {
            case 0: return .sleep(milliseconds: scheduler.pick([300, 1_500, 2_200, 3_000, 13_000]))
            case 1 where isRoot, 2 where isRoot && !inWorker:
                signals += 1
                return .receive
            case 3 where place.depth < 2, 2 where place.depth < 2 && inWorker:
                let agent = self.callee(at: place)
                return .child(agent: agent, program: self.add(for: agent, at: inner))
            case 4 where place.depth == 0:
                return .parallel((0..<2).map { _ in self.operations(at: inner, inWorker: inWorker, isRoot, &signals) })
            case 5 where place.depth == 0 && !inWorker:
                let agent = self.hasWorkers ? "worker" : "plain"
                let child = self.add(for: agent, at: Place(depth: 2, isLimited: place.isLimited, mustComplete: false))
                return .race([
                    .sleep(milliseconds: scheduler.draw(0...3_000)), .child(agent: agent, program: child),
                    .step(Program.Step(mode: .once, milliseconds: scheduler.draw(0...2_500))),
                ])
            default: return .step(inWorker ? self.workerStep(mayFail: place.mayFail) : self.nodeStep())
            }
        }
    }

    private func callee(at place: Place) -> String {
        if self.hasWorkers, self.scheduler.chance(80) { return "worker" }
        return !place.isLimited && self.scheduler.chance(40) ? "limited" : "plain"
    }

    private func nodeStep() -> Program.Step {
        let scheduler = self.scheduler
        return Program.Step(
            mode: scheduler.pick(self.modes), milliseconds: scheduler.draw(0...scheduler.pick([60, 2_500])),
            delay: scheduler.chance(self.modes.count == 1 ? 90 : 20) ? scheduler.draw(500...1_800) : 0)
    }

    /// Most are lazy and follow the step before within a term, so that a grant begins them.
    private func workerStep(mayFail: Bool) -> Program.Step {
        let scheduler = self.scheduler
        return Program.Step(
            mode: scheduler.pick(self.modes + [.lazy, .lazy]),
            milliseconds: scheduler.draw(0...scheduler.pick([0, 40, 100, 1_500])),
            delay: scheduler.draw(0...scheduler.pick([0, 0, 100, 100, 400, 1_800])),
            failures: mayFail && scheduler.chance(25)
                ? Program.Step.triesMax : scheduler.pick([0, 0, 0, 0, 0, 0, 1, 2]),
            hasUndo: scheduler.chance(50))
    }
}
