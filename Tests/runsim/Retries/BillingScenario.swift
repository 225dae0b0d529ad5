import MeshAPI
import MeshCore
import MeshPlacement
import MeshRuns

@testable import MeshEngine
@testable import MeshJournal

/// One billing program that fails, the bank that sees its effects, and a person who retries it until it completes.
final class BillingScenario: Scenario, @unchecked Sendable {
    typealias Work = Billing.Work

    /// These are counted, to show what the seeds have reached.
    enum Event: String, CaseIterable {
        case effects, retries, doubts, settlements, kills
        case asking = "programs that asked"
        case refusals = "refused retries"
        case changes = "changes of code"
        case expiries = "expired children"
        case guesses = "wrong guesses at hidden inputs"
    }

    private enum Outage { case refusal, timeoutBefore, timeoutAfter }

    private static let refused = AgentError("refused", "the bank has refused", hint: "", details: nil)
    private static let timedOut = AgentError("timed_out", "no answer came", hint: "", details: ["outcome": "unknown"])

    var program = Billing()
    /// How many retries the person has asked for. Each outage ends after some of them.
    var round = 0
    /// The effects that have happened.
    var books: Set<String> = []
    /// What the steps are for, by their keys, in the latest run that has served each call.
    private(set) var meanings: [Work: (run: String, steps: [String: Work])] = [:]
    /// A step may have been cut short, so that its outcome is unknown.
    var mayBeUnknown = false
    /// A run has had a second attempt.
    private(set) var hasResumed = false
    /// A step without an effect may then get its recorded result for another input.
    var hasAcceptedChanges = false
    unowned let world: World
    private var outages: [Work: (kind: Outage, rounds: Int)] = [:]
    /// The effect that the bank remembers under each idempotency key.
    private var keys: [String: String] = [:]
    private var asked: [String: Set<Work>] = [:]
    /// The keys under which each run has asked for each action.
    private var places: [Work.Action: [String: Set<String>]] = [:]
    private var kills = Scheduler.shared.pick([0, 0, 1, 3])
    private var counts: [Event: Int] = [:]
    private var hasEnded = false
    private let scheduler = Scheduler.shared

    init(in world: World) {
        self.world = world
        let scheduler = self.scheduler
        let kinds = scheduler.chance(35) ? [Outage.refusal, .timeoutBefore, .timeoutAfter] : [.refusal]
        for _ in 0..<scheduler.draw(1...4) {
            let action = scheduler.pick([
                Work.Action.check, .pay, .pay, .mail, self.program.fallsBack ? .invoice : .pay,
            ])
            let work = Work(action: action, order: scheduler.pick(self.program.orders))
            self.outages[work] = (scheduler.pick(kinds), scheduler.pick([1, 1, 2, 3]))
        }
    }

    var contracts: [JSONValue] {
        ["billing", "batch", "order"].map { ["name": .string($0), "source": .string("s\(self.program.version)")] }
    }
    var definitions: [String: ActorDefinition] { .init(agents: [], contracts: self.contracts) }
    var catalog: AgentCatalog { AgentCatalog([WorkerRegistry.kind: { try WorkerRegistry.agent(from: $0) }]) }
    var totals: [(name: String, count: Int)] { Event.allCases.map { ($0.rawValue, self.counts[$0] ?? 0) } }

    func begin() {
        self.world.note("\(self.program) with outages \(self.outages.map { "\($0.action) \($0.order): \($1)" })")
        Task {
            await SimulatedOperator(in: self).bill()
            self.hasEnded = true
        }
    }

    func execution(_ id: Int, _ start: NodeFrame.Run, on link: WorkerLink, of worker: SimulatedWorker) -> any Execution
    {
        let call = Work(action: Work.Action(rawValue: start.agent) ?? .audit, order: start.input.integer ?? 0)
        if self.meanings[call]?.run != start.run { self.meanings[call] = (start.run, [:]) }
        if call.isChild {
            self.require(self.asked[start.parent ?? ""]?.contains(call) == true, .askedFor, "the child \(call.result)")
        }
        if start.attempt > 1 { (self.mayBeUnknown, self.hasResumed) = (true, true) }
        let steps = OrderedSteps(id, start, on: link, of: worker, in: self.world)
        steps.function = BillingFunction(call, run: start.run, steps: steps, worker: worker, in: self)
        return steps
    }

    func observe(_ path: ActorPath, _ state: ActorState) {}
    func judgeIfSettled() -> Bool { self.hasEnded }
    func count(_ event: Event) { self.counts[event, default: 0] += 1 }

    func require(_ holds: Bool, _ promise: Promise, _ detail: @autoclosure () -> String) {
        if !self.hasEnded { self.world.checks.require(holds, promise, detail()) }
    }

    // MARK: Steps

    func noteRequest(for work: Work, at key: String, of run: String, serving call: Work) {
        self.asked[run, default: []].insert(work)
        self.places[work.action, default: [:]][run, default: []].insert(key)
        if self.meanings[call]?.run == run { self.meanings[call]?.steps[key] = work }
    }

    /// - Parameter key: the idempotency key, if the step sends it.
    func execute(_ work: Work, key: String?, of run: String, on worker: SimulatedWorker) -> Result<
        JSONValue, AgentError
    > {
        self.world.note("executes \(work.action) \(work.order) in \(run)")
        if self.kills > 0, self.scheduler.chance(10) {
            self.kills -= 1
            self.count(.kills)
            self.scheduler.after(self.scheduler.draw(0...30), worker.strike)
        }
        if let known = key.flatMap({ self.keys[$0] }) {
            self.check(known, of: work, in: run, as: "idempotency key")
            return .success(.string(known))
        }
        let outage = self.outages[work].flatMap { $0.rounds > self.round ? $0.kind : nil }
        if let effect = work.effect, outage == nil || outage == .timeoutAfter {
            self.count(.effects)
            self.require(self.books.insert(effect).inserted, .noRepeats, "\(work.action) \(work.order) in \(run)")
            if let key { self.keys[key] = effect }
        }
        guard let outage else {
            return .success(.string(work.action == .draft ? "text \(self.scheduler.eventCount)" : work.result))
        }
        if outage != .refusal { self.mayBeUnknown = true }
        return .failure(outage == .refusal ? Self.refused : Self.timedOut)
    }

    /// A step with a hidden input is taken for the only earlier step of its name. If that is wrong, the seed ends.
    func check(_ result: String, of work: Work, in run: String, as kind: String) {
        guard result != work.result, work.action != .draft, !self.hasEnded else { return }
        if work.effect == nil, !work.isChild, self.hasAcceptedChanges, self.program.version > 0 { return }
        let earlier = Set(self.asked.filter { $0.key != run }.values.joined().filter { $0.action == work.action })
        // An earlier retry may have taken one order's step for another's that had failed. The two are then one step.
        let places = Set(self.places[work.action, default: [:]].filter { $0.key != run }.values.joined())
        let isOnlyOne = earlier.count == 1 || places.count == 1
        guard self.program.inputs == .hidden, self.program.layout != .childForEach, isOnlyOne else {
            return self.require(
                false, .ownOutcomes, "\(work.action) \(work.order) in \(run) has the \(kind) of \(result)")
        }
        self.count(.guesses)
        self.hasEnded = true
    }
}
