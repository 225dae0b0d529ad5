import MeshAPI
import MeshRuns

@testable import MeshEngine
@testable import MeshJournal

/// One execution of a run's program in a worker, as an SDK would perform it.
///
/// No program of a worker depends on the order of its outcomes, so it takes them as they come.
final class SimulatedExecution: Execution, @unchecked Sendable {
    private typealias Operations = ArraySlice<Program.Operation>
    private typealias Outcome = Result<JSONValue, AgentError>

    private static let failure = AgentError("flaky", "the try has failed", hint: "", details: nil)

    private let id: Int
    private let start: NodeFrame.Run
    private let program: Int
    /// The run has completed, and another run with a copy of its journal undoes it.
    private let isCopy: Bool
    /// The end of its term, by the worker's clock.
    private var until: Int64?
    /// What to do with the next answer, by the keys of the open steps and requests.
    private var waiting: [String: (NodeFrame.Answer) -> Void] = [:]
    private var openSteps: [String] = []
    /// The key and the value of each step, which are the output.
    private var seen: [JSONValue] = []
    /// The steps to undo that the function has not passed yet.
    private var unpassed: Set<String>
    private unowned let link: WorkerLink
    private unowned let worker: SimulatedWorker
    private unowned let world: World
    private let scheduler = Scheduler.shared

    init(_ id: Int, _ start: NodeFrame.Run, on link: WorkerLink, of worker: SimulatedWorker, in world: World) {
        (self.id, self.start, self.link, self.worker, self.world) = (id, start, link, worker, world)
        (self.program, self.unpassed) = (start.input.integer ?? 0, Set(start.undo ?? []))
        self.isCopy = start.undo != nil && world.checks.runs[start.run]?.end?.status == .completed
    }

    private var checks: Checks { self.world.checks }

    func receive(_ frame: NodeFrame, until: Int64?) {
        self.until = until ?? self.until
        switch frame {
        case .run: self.begin()
        case .stop: self.end(with: .stopped)
        // The failure that has canceled the step is replayed too.
        case .answer(_, .canceled): break
        case .answer(let key, let answer): self.waiting.removeValue(forKey: key)?(answer)
        case .order, .note, .describe: break
        }
    }

    // MARK: The function

    private func begin() {
        if !self.isCopy { self.checks.entered(self.start.attempt, of: self.start.run) }
        guard self.start.undo?.isEmpty != true else { return self.undo([]) }
        self.perform(self.world.workload.programs[self.program].operations[...], in: "") { [unowned self] in
            var outcome = WorkerFrame.Outcome()
            outcome.output = .array(self.seen)
            if self.start.undo == nil { self.end(with: .finish(outcome)) }
        }
    }

    private func perform(_ operations: Operations, in branch: String, then done: @escaping () -> Void) {
        guard let operation = operations.first else { return done() }
        let key = "\(branch)step#\(operations.startIndex)"
        let rest = { [unowned self] in self.perform(operations.dropFirst(), in: branch, then: done) }
        let next = { [unowned self] (key: String, outcome: Outcome) in if self.take(outcome, of: key) { rest() } }
        func request(_ request: WorkerFrame.Request) { self.request(request, key: key) { next(key, $0) } }
        switch operation {
        case .step(let step):
            if step.delay > 100, !self.seen.isEmpty { self.provoke() }
            self.after(step.delay) { $0.attempt(step, first: key, number: 1, then: next) }
        case .sleep(let milliseconds):
            self.checks.runs[self.start.run]?.sleeps[key] = UInt64(milliseconds)
            request(.sleep(milliseconds: UInt64(milliseconds)))
        case .receive: request(.receive(WorkerFrame.Receive("s", timeout: nil)))
        case .child(let agent, let program):
            request(.call(WorkerFrame.Call(agent, input: .integer(program), timeout: nil)))
        case .parallel(let branches):
            var open = branches.count
            for (index, inner) in branches.enumerated() {
                self.perform(inner[...], in: "\(branch)\(operations.startIndex)/\(index)/") {
                    open -= 1
                    if open == 0 { rest() }
                }
            }
        case .race: preconditionFailure("a race depends on the order of outcomes")
        }
    }

    /// Returns whether the branch goes on.
    private func take(_ outcome: Outcome, of key: String) -> Bool {
        switch outcome {
        case .success(let value): self.seen.append([.string(key), value])
        case .failure(let error) where error.has(.outcomeUnknown): break
        case .failure(let error):
            guard self.start.undo == nil else { return false }
            for key in self.openSteps { self.send(.cancel(key: key)) }
            var outcome = WorkerFrame.Outcome(error: error)
            outcome.step = key
            self.end(with: .finish(outcome))
            return false
        }
        if self.unpassed.remove(key) != nil, self.unpassed.isEmpty { self.undo((self.start.undo ?? [])[...]) }
        return self.start.undo == nil || !self.unpassed.isEmpty
    }

    /// Each try is a step, and each pause a sleep.
    private func attempt(
        _ step: Program.Step, first: String, number: Int, then next: @escaping (String, Outcome) -> Void
    ) {
        let (key, fails) = (number == 1 ? first : "\(first)~\(number)", number <= step.failures)
        var frame = WorkerFrame.Step(
            StepIdentity(key: key, kind: .step, name: nil, input: nil), once: step.mode == .once)
        (frame.of, frame.undo, frame.eager) = (number == 1 ? nil : first, step.hasUndo, step.mode == .plain)
        self.step(frame, key: key, milliseconds: step.milliseconds, fails: fails) { [unowned self] idempotencyKey in
            self.checks.used(idempotencyKey, for: first, of: self.start.run)
            if number > 1 { self.checks.counts[.retried, default: 0] += 1 }
            if step.hasUndo, !fails { self.checks.runs[self.start.run]?.effects.insert(first) }
        } then: { [unowned self] outcome in
            guard case .failure(let error) = outcome, error.code == Self.failure.code, number < Program.Step.triesMax
            else { return next(key, outcome) }
            self.request(.sleep(milliseconds: 30), key: "\(first)~\(number + 1)~wait") { [unowned self] pause in
                guard case .success = pause else { return next(key, pause) }
                self.attempt(step, first: first, number: number + 1, then: next)
            }
        }
    }

    /// If an undo fails, the others still execute.
    private func undo(_ keys: ArraySlice<String>, failed: [String] = []) {
        guard let undone = keys.first else {
            let error = failed.isEmpty ? nil : AgentError(.undoFailed, failed.joined(separator: "; "))
            return self.end(with: .finish(WorkerFrame.Outcome(error: error)))
        }
        let (key, fails) = (WorkerFrame.undoPrefix + undone, self.scheduler.chance(4))
        let frame = WorkerFrame.Step(StepIdentity(key: key, kind: .undo, name: nil, input: nil), once: false)
        self.step(frame, key: key, milliseconds: self.scheduler.draw(0...100), fails: fails) { [unowned self] _ in
            if !fails { self.checks.runs[self.start.run]?.undone.insert(String(undone.prefix { $0 != "~" })) }
        } then: { [unowned self] outcome in
            self.undo(keys.dropFirst(), failed: failed + ((try? outcome.get()) == nil ? [undone] : []))
        }
    }

    /// Cancels and faults are most dangerous as a step begins, and while a term runs out before the next.
    private func provoke() {
        let isCanceled = self.world.workload.cancelsEarly(self.start.run, program: self.program)
        self.worker.ambush(self.link, besideCancel: isCanceled)
    }

    // MARK: Frames

    /// - Parameter effect: is called with the idempotency key if the step executes.
    private func step(
        _ planned: WorkerFrame.Step, key: String, milliseconds: Int, fails: Bool, effect: @escaping (String) -> Void,
        then next: @escaping (Outcome) -> Void
    ) {
        var frame = planned
        self.world.flaw?.change(&frame)
        let (run, attempt, isCopy, checks) = (self.start.run, self.start.attempt, self.isCopy, self.checks)
        let objections = { isCopy ? [] : checks.objections(to: key, inAttempt: attempt, of: run) }
        let finish = { [unowned self] (outcome: Outcome) in
            self.openSteps.removeAll { $0 == key }
            next(outcome)
        }
        let execute = { [unowned self] (idempotencyKey: String, objections: [Promise]) in
            let number = checks.executing(
                key, isOnce: planned.once == true, inAttempt: attempt, of: run, despite: objections)
            effect(idempotencyKey)
            self.provoke()
            self.after(milliseconds) { execution in
                var end = WorkerFrame.Outcome(error: fails ? Self.failure : nil)
                (end.value, end.clock) = (fails ? nil : .integer(number), execution.worker.clock)
                execution.send(.end(key: key, end))
                execution.waiting[key] = {
                    finish($0.outcome ?? (fails ? .failure(Self.failure) : .success(.integer(number))))
                }
            }
        }
        let seed = self.grantedSeed(for: frame, key: key)
        (frame.begun, frame.clock) = (seed == nil ? nil : true, self.worker.clock)
        self.openSteps.append(key)
        // An `execute` may be late by any time, so the node is judged by what held when the question reached it.
        var known: [Promise] = []
        self.send(.step(key: key, frame)) { known = objections() }
        if let seed {
            checks.counts[.granted, default: 0] += 1
            return execute(digest(seed, frame.of ?? key), objections())
        }
        self.waiting[key] = { answer in
            guard case .execute(let order) = answer else { return finish(answer.outcome ?? .success(.null)) }
            checks.counts[.asked, default: 0] += 1
            execute(order.idempotencyKey, known)
        }
    }

    /// Nil if the worker must ask. It sends `cancel` only just before `finish`, so no term ends early.
    private func grantedSeed(for step: WorkerFrame.Step, key: String) -> String? {
        let grantsUndo = self.world.cast == .oldWorkers || self.world.flaw == .grantedUndo
        guard let grant = self.start.grant, let order = self.start.order, let until = self.until,
            self.worker.clock < until, !self.link.isDraining, !order.ended.contains(key), !order.open.contains(key),
            grant.covers(step), step.undo != true || grantsUndo
        else { return nil }
        return grant.seed
    }

    private func request(_ request: WorkerFrame.Request, key: String, then next: @escaping (Outcome) -> Void) {
        self.send(.request(key: key, request))
        self.waiting[key] = { next($0.outcome ?? .success(.null)) }
    }

    private func send(_ frame: WorkerFrame, onArrival: @escaping () -> Void = {}) {
        self.link.post(
            Array("{\"id\":\(self.id),".utf8) + JSON.encode(frame).dropFirst(), of: self.id, onArrival: onArrival)
    }

    private func end(with frame: WorkerFrame) {
        self.send(frame)
        self.link.executions[self.id] = nil
        self.worker.closeIfDrained(self.link)
    }

    /// Only its link keeps an execution alive, so nothing happens after its end.
    private func after(_ milliseconds: Int, _ action: @escaping (SimulatedExecution) -> Void) {
        guard milliseconds > 0 else { return action(self) }
        self.worker.after(milliseconds) { [weak self] in self.map(action) }
    }
}
