import MeshAPI
import MeshRuns

/// The function of one of the agents `billing`, `batch` and `order`.
final class BillingFunction: @unchecked Sendable {
    private typealias Work = Billing.Work
    private typealias Done = (Failure?) -> Void

    private struct Failure {
        var error: AgentError
        var step: String?
    }

    private let call: Work
    private let run: String
    private let program: Billing
    private var keyCounts: [String: Int] = [:]
    private var pending: ArraySlice<Int>
    private var failures: [(order: Int, failure: Failure)] = []
    private unowned let steps: OrderedSteps
    private unowned let worker: SimulatedWorker
    private unowned let scenario: BillingScenario

    init(_ call: Billing.Work, run: String, steps: OrderedSteps, worker: SimulatedWorker, in scenario: BillingScenario)
    {
        (self.call, self.run, self.steps, self.worker, self.scenario) = (call, run, steps, worker, scenario)
        (self.program, self.pending) = (scenario.program, scenario.program.orders[...])
    }

    func begin() {
        let finish: Done = { [unowned self] in self.finish($0) }
        if self.call.action == .order { return self.bill(self.call.order, in: "", then: finish) }
        if self.program.layout == .childForAll, !self.call.isChild {
            return self.take(Work(action: .batch, order: 0), in: "", else: finish) { _ in finish(nil) }
        }
        let isSerial = self.program.loop == .stops || self.program.loop == .goesOn
        var open = isSerial ? 1 : self.program.loop == .pool ? 2 : self.pending.count
        for task in 0..<open {
            self.takeOrders(in: isSerial ? "" : "\(task)/") { [unowned self] in
                open -= 1
                guard open == 0 else { return }
                guard let first = self.failures.min(by: { $0.order < $1.order }) else { return finish(nil) }
                let own = AgentError("failed", "\(self.failures.count) failed", hint: "", details: nil)
                finish(self.program.countsFailures ? Failure(error: own) : first.failure)
            }
        }
    }

    private func takeOrders(in branch: String, then done: @escaping () -> Void) {
        guard let order = self.pending.popFirst() else { return done() }
        let next: Done = { [unowned self] failure in
            if let failure {
                if self.program.loop == .stops || self.program.loop == .gathersUntilError {
                    return self.finish(failure)
                }
                self.failures.append((order, failure))
            }
            self.takeOrders(in: branch, then: done)
        }
        guard self.program.layout == .childForEach else { return self.bill(order, in: branch, then: next) }
        self.take(Work(action: .order, order: order), in: branch, else: next) { _ in next(nil) }
    }

    private func bill(_ order: Int, in branch: String, then done: @escaping Done) {
        let step = { [unowned self] (action: Work.Action, text: JSONValue?, next: @escaping (JSONValue) -> Void) in
            self.take(Work(action: action, order: order), text: text, in: branch, else: done, then: next)
        }
        let mail = { (text: JSONValue?) in step(.mail, text) { _ in done(nil) } }
        let drafts = self.program.drafts
        let confirm = { (_: JSONValue) in drafts ? step(.draft, nil, mail) : mail(nil) }
        let pay = { [unowned self] (_: JSONValue) in
            let fallBack: Done = { [unowned self] in
                if self.program.fallsBack, $0?.error.code == "refused" {
                    step(.invoice, nil, confirm)
                } else {
                    done($0)
                }
            }
            self.take(Work(action: .pay, order: order), in: branch, else: fallBack, then: confirm)
        }
        if self.program.audits { step(.audit, nil) { _ in step(.check, nil, pay) } } else { step(.check, nil, pay) }
    }

    private func take(
        _ work: Work, text: JSONValue? = nil, in branch: String, else fail: @escaping Done,
        then next: @escaping (JSONValue) -> Void
    ) {
        let (scenario, run, flaw) = (self.scenario, self.run, self.scenario.world.flaw)
        let name = work.action.rawValue + (self.program.inputs == .named && !work.isChild ? " \(work.order)" : "")
        let key = "\(branch)\(name)#\(self.keyCounts[branch + name, default: 0])"
        self.keyCounts[branch + name, default: 0] += 1
        scenario.noteRequest(for: work, at: key, of: run, serving: self.call)
        let receive = { [unowned scenario] (outcome: OrderedSteps.Outcome) in
            switch outcome {
            case .failure(let error): fail(Failure(error: error, step: key))
            case .success(let value):
                scenario.check(value.text, of: work, in: run, as: "result")
                next(value)
            }
        }
        guard !work.isChild else {
            let input = JSONValue.integer(flaw == .callForNextOrder ? work.order + 1 : work.order)
            return self.steps.call(WorkerFrame.Call(name, input: input, timeout: nil), key: key, then: receive)
        }
        let isHidden = self.program.inputs == .hidden
        let input: JSONValue =
            isHidden ? [] : [.integer(work.order), text ?? .null, flaw == .runInDigest ? .string(run) : .null]
        let isOnce = work.effect != nil && self.program.isOnce
        let isKeyed = work.effect != nil && !isOnce
        var frame = WorkerFrame.Step(StepIdentity(key: key, kind: .step, name: name, input: input), once: isOnce)
        frame.hidden = isHidden && flaw != .unmarkedHiddenInput ? true : nil
        if work.action == .draft {
            frame.purpose = try? JSON.decode(StepPurpose.self, from: Array(#"{"kind":"model"}"#.utf8))
        }
        let reportsKey = isKeyed && flaw != .unreportedKey
        self.steps.step(frame, key: key, isKeyed: reportsKey, then: receive) { [unowned self] in
            self.scenario.execute(work, key: isKeyed ? $0 : nil, of: run, on: self.worker)
        }
    }

    private func finish(_ failure: Failure?) {
        var outcome = WorkerFrame.Outcome(error: failure?.error)
        (outcome.output, outcome.step) = (failure == nil ? .string(self.call.result) : nil, failure?.step)
        if self.steps.finish(outcome) { self.scenario.mayBeUnknown = true }
    }
}
