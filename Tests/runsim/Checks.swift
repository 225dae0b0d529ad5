import MeshAPI
import MeshCore
import MeshRuns
import MeshStore
import MeshWorkers
import Synchronization

@testable import MeshEngine
@testable import MeshJournal
@testable import MeshRunActors

enum Promise: String, CaseIterable {
    case oneExecutor = "one executor for each attempt"
    case fencing = "a replaced attempt begins no step"
    case recordedOnce = "a recorded step does not execute again"
    case once = "a once step executes at most once"
    case everyRunEnds = "every accepted run ends"
    case results = "a run completes with what its steps recorded"
    case signals = "each signal is received once and in order"
    case dueTimes = "each due time starts one run"
    case sleeps = "no sleep ends early"
    case gates = "gates keep their limits"
    case cancel = "no step begins after a cancel has answered"
    case undo = "a stopped run undoes or names each effect"
    case idempotencyKeys = "all tries of a step have one idempotency key"
    case validRequests = "a provider would take every request"
    case messages = "no message is lost or doubled"
    case ownResults = "each call has its own result"
    case knownEffects = "the session and the model know of every effect"
    case approvals = "a call executes only as approved"
    case accounts = "a failed child lists its effects"
    case rewinds = "a rewind keeps a note of every effect"
    case recordedFirst = "a tool executes only after its start and the model's reply are recorded"
    case noRepeats = "a retry repeats no effect"
    case noLosses = "a retry loses no effect"
    case ownOutcomes = "no step gets another's idempotency key or result"
    case askedFor = "nothing executes that the code has not asked for"
    case noQuestions = "an ordinary program asks nobody"
    case wayOn = "every run has a way on to completion"
    case keptAnswers = "a step's next try sends no answered request again"
    case lateUndo = "the cancel of a failed run undoes its steps"
    case versionGate = "a retry stores no new field before the version gate"

    static let ofTries = [Promise.keptAnswers, .lateUndo, .versionGate]
    static let ofRetries = [Promise.noRepeats, .noLosses, .ownOutcomes, .askedFor, .noQuestions, .wayOn]
    static let ofConversations = [
        Promise.validRequests, .messages, .ownResults, .knownEffects, .approvals, .accounts, .rewinds, .recordedFirst,
    ]
}

struct Violation {
    var promise: Promise
    var detail: String
}

/// Compares what the functions do with what the journals say.
final class Checks: @unchecked Sendable {
    /// Counted, to show what the seeds have reached.
    enum Event: String, CaseIterable {
        case asked = "asked steps"
        case granted = "granted steps"
        case retried = "further tries"
        case canceled = "cancels"
        case undone = "undone effects"
        case named = "named effects"
    }

    struct Run {
        var program = 0
        var entries = 0
        var attempts = 0
        var entered: Set<Int> = []
        var executed: Set<String> = []
        var starts: [String: StepStart] = [:]
        var ends: [String: StepEnd] = [:]
        var sleeps: [String: UInt64] = [:]
        var signals = 0
        var end: RunEnd?
        var hasCancelAnswered = false
        /// The idempotency keys of a worker's steps, by the keys of their first tries.
        var idempotencyKeys: [String: String] = [:]
        var effects: Set<String> = []
        var undone: Set<String> = []
    }

    /// The largest difference between two nodes' agreed times, in milliseconds.
    private static let skewMax: UInt64 = 400

    var runs: [String: Run] = [:]
    var hasClockJumped = false
    var counts: [Event: Int] = [:]
    private(set) var dueTimes: [String] = []
    private(set) var executions = 0
    private(set) var violation: Violation?
    private unowned let world: World

    init(in world: World) { self.world = world }

    /// A planted bug must be caught by its own check, even if another would notice it first.
    func require(_ holds: Bool, _ promise: Promise, _ detail: @autoclosure () -> String) {
        guard !holds, self.violation == nil, promise == .everyRunEnds || self.world.flaw?.promise ?? promise == promise
        else { return }
        guard !self.world.ignored.contains(promise) else { return }
        self.violation = Violation(promise: promise, detail: detail())
    }

    // MARK: Functions

    private var hasCrashed: Bool { Scheduler.shared.current?.engine == nil }

    func entered(_ attempt: Attempt) {
        if !self.hasCrashed { self.entered(attempt.number, of: attempt.id) }
    }

    func entered(_ attempt: Int, of id: String) {
        let isFirst = self.runs[id, default: Run()].entered.insert(attempt).inserted
        self.require(isFirst, .oneExecutor, "attempt \(attempt) of \(id)")
    }

    /// The promises that a step would break if it began now. An undo may follow the answer to a cancel.
    func objections(to key: String, inAttempt attempt: Int, of id: String) -> [Promise] {
        guard let run = self.runs[id] else { return [] }
        let broken: [(Promise, Bool)] = [
            (.cancel, run.hasCancelAnswered && !key.hasPrefix(WorkerFrame.undoPrefix)),
            (.fencing, run.attempts > attempt || run.end != nil), (.recordedOnce, run.ends[key] != nil),
        ]
        return broken.filter(\.1).map(\.0)
    }

    /// Returns a number that no other execution has.
    func executing(_ key: String, isOnce: Bool, in attempt: Attempt) -> Int {
        guard !self.hasCrashed else { return 0 }
        return self.executing(
            key, isOnce: isOnce, inAttempt: attempt.number, of: attempt.id,
            despite: self.objections(to: key, inAttempt: attempt.number, of: attempt.id))
    }

    func executing(_ key: String, isOnce: Bool, inAttempt attempt: Int, of id: String, despite objections: [Promise])
        -> Int
    {
        var step: String { "\(key) in attempt \(attempt) of \(id)" }
        self.world.note("executes \(step)")
        for promise in objections { self.require(false, promise, step) }
        let isFirst = self.runs[id, default: Run()].executed.insert(key).inserted
        self.require(isFirst || !isOnce, .once, step)
        self.executions += 1
        return self.executions
    }

    func used(_ idempotencyKey: String, for step: String, of id: String) {
        let earlier = self.runs[id]?.idempotencyKeys.updateValue(idempotencyKey, forKey: step)
        self.require(earlier ?? idempotencyKey == idempotencyKey, .idempotencyKeys, "\(step) of \(id)")
    }

    // MARK: Journals

    func observe(_ path: ActorPath, _ state: ActorState) {
        guard case let segments = path.segments, segments[1] == "run", case let id = String(segments[2]) else { return }
        var run = self.runs[id] ?? Run()
        defer { self.runs[id] = run }
        while let line = state[SegmentedLog.key(run.entries)] {
            run.entries += 1
            switch try? JSON.decode(JournalEntry.self, from: line) {
            case .accepted(let input, _, _):
                run.program = input.value.integer ?? 0
                if run.program == 0 { self.scheduled(id) }
            case .attempt(let start):
                run.attempts = start.number
                self.checkGates(of: id)
            case .began(let start): run.starts[start.key] = start
            case .ended(let end): self.ended(end, in: &run, id)
            case .finished(let end): run.end = end
            case .asked, .settled, .wrote, .earlier, .parted, nil: break
            }
        }
    }

    func record(of id: String) -> RunRecord? {
        self.world.partitions.actors[SystemPath.run(id)]?[RunActor.recordKey].flatMap {
            try? JSON.decode(RunRecord.self, from: $0)
        }
    }

    private func ended(_ end: StepEnd, in run: inout Run, _ id: String) {
        self.require(
            run.ends.updateValue(end, forKey: end.key) == nil, .recordedOnce, "\(end.key) of \(id) has two ends")
        guard end.error == nil, let start = run.starts[end.key] else { return }
        if let length = run.sleeps[end.key], !self.hasClockJumped {
            self.require(end.at + Self.skewMax >= start.at + length, .sleeps, "\(end.key) of \(id)")
        }
        guard start.kind == .signal else { return }
        self.require(end.result?.value == .integer(run.signals), .signals, "\(end.key) of \(id)")
        run.signals += 1
    }

    private func scheduled(_ id: String) {
        let due = self.record(of: id)?.tags?.labels?["scheduled_for"] ?? ""
        func milliseconds(_ time: String) -> Int {
            let parts = time.split { !$0.isNumber }.suffix(4).compactMap { Int($0) }
            return zip(parts, [3_600_000, 60_000, 1_000, 1]).map(*).reduce(0, +)
        }
        let follows = self.dueTimes.last.map { milliseconds(due) - milliseconds($0) == Workload.period } ?? true
        let isDue = self.hasClockJumped || due <= wallTime(wallClock() + Self.skewMax)
        self.require(follows && isDue, .dueTimes, "\(due) after \(self.dueTimes)")
        self.dueTimes.append(due)
    }

    /// A session has one run that has begun, and a limit one that executes steps.
    private func checkGates(of id: String) {
        guard let own = self.record(of: id)?.open, !own.gates.all.isEmpty else { return }
        for (other, run) in self.runs where other != id && run.attempts > 0 && run.end == nil {
            guard let open = self.record(of: other)?.open else { continue }
            for gate in own.gates.all where open.gates.all.contains(where: { $0.path == gate.path }) {
                let bothExecute = open.claim != nil && open.ending == nil && own.ending == nil
                self.require(!gate.isSession && !bothExecute, .gates, "\(id) and \(other) are in \(gate.path)")
            }
        }
    }

    // MARK: The end

    /// What is still to happen.
    var unsettled: String? {
        if let open = self.runs.first(where: { $1.end == nil }) { return "run \(open.key) is open" }
        guard self.world.workload.pending.isEmpty, self.world.partitions.isQuiet else { return "a request is open" }
        for (path, state) in self.world.partitions.actors where ["session", "limit"].contains(path.segments[1]) {
            let gate = state[GateActor.key].flatMap { try? JSON.decode(GateActor.Record.self, from: $0) }
            if let run = gate?.running.first { return "run \(run) still holds \(path)" }
        }
        if let worker = self.world.workers.first(where: \.isBusy) { return "\(worker.name) still executes a run" }
        let busy = self.world.nodes.first { node in
            node.engine?.tokens.withLock { $0.isEmpty } == false
                || node.engine?.workers?.workers.contains { $0.node == "n\(node.index)" && $0.busy > 0 } == true
        }
        return busy.map { "n\($0.index) still holds a slot" }
    }

    func judgeResults() {
        var started: Set<Int> = []
        // This limit is the documented end of a run whose attempts are all interrupted, and it cancels the run's relatives.
        let isExhausted = self.runs.values.contains { $0.end?.error?.has(.attemptsExhausted) == true }
        for (id, run) in self.runs {
            // Such a run has a copy of the journal of the child that it undoes.
            guard self.world.cast == .nodes || self.record(of: id)?.undo != .only else { continue }
            self.judgeEffects(of: id, run)
            let program = self.world.workload.programs[run.program]
            self.require(
                run.program == 0 || started.insert(run.program).inserted, .recordedOnce, "\(id) is a second run")
            guard run.end?.status == .completed else {
                self.require(
                    !program.mustComplete || isExhausted, .results, "\(id): \(run.end?.error?.message ?? "canceled")")
                continue
            }
            self.require(run.signals == program.signals, .signals, "\(id) has received \(run.signals)")
            for case let pair? in (run.end?.output?.value.array ?? []).map(\.array) {
                self.require(
                    run.ends[pair[0].text]?.result?.value ?? .null == pair[1], .results, "\(pair[0].text) of \(id)")
            }
        }
    }
}
