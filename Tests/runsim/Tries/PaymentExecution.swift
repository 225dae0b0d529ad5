import MeshAPI
import MeshRuns

@testable import MeshJournal

/// One execution of the agent `payments`. Its steps follow each other, and each has several tries and an undo.
final class PaymentExecution: Execution, @unchecked Sendable {
    private typealias Outcome = Result<JSONValue, AgentError>

    private static let triesMax = 2

    private let id: Int
    private let start: NodeFrame.Run
    /// What to do with the next answer, by the keys of the open steps and requests.
    private var waiting: [String: (NodeFrame.Answer) -> Void] = [:]
    private unowned let link: WorkerLink
    private unowned let worker: SimulatedWorker
    private unowned let scenario: PaymentScenario

    init(
        _ id: Int, _ start: NodeFrame.Run, on link: WorkerLink, of worker: SimulatedWorker, in scenario: PaymentScenario
    ) {
        (self.id, self.start, self.link, self.worker, self.scenario) = (id, start, link, worker, scenario)
    }

    func receive(_ frame: NodeFrame, until: Int64?) {
        switch frame {
        case .run: self.pay(0, try: 1, unpassed: Set(self.start.undo ?? []))
        case .stop: self.end(with: .stopped)
        case .answer(_, .canceled), .answer(_, .absent), .order, .note, .describe: break
        case .answer(let key, let answer): self.waiting.removeValue(forKey: key)?(answer)
        }
    }

    /// - Parameter unpassed: the steps to undo that the function has yet to pass.
    private func pay(_ order: Int, try number: Int, unpassed: Set<String>) {
        if let keys = self.start.undo, unpassed.isEmpty { return self.undo(keys[...]) }
        guard order < self.scenario.orders else { return self.end(with: .finish(WorkerFrame.Outcome())) }
        let first = "pay#\(order)"
        let key = number == 1 ? first : "\(first)~\(number)"
        var frame = WorkerFrame.Step(
            StepIdentity(key: key, kind: .step, name: "pay", input: .integer(order)), once: false)
        (frame.of, frame.undo, frame.eager) = (number == 1 ? nil : first, true, true)
        self.step(frame, key: key) { [unowned self] in
            self.sendRequests(of: order, at: key, $0)
        } then: { [unowned self] outcome in
            guard case .failure(let error) = outcome else {
                self.scenario.paid.insert(first)
                return self.pay(order + 1, try: 1, unpassed: unpassed.subtracting([key]))
            }
            guard number < Self.triesMax else {
                var failure = WorkerFrame.Outcome(error: error)
                failure.step = key
                return self.end(with: .finish(failure))
            }
            let pause = "\(first)~\(number + 1)~wait"
            self.send(.request(key: pause, .sleep(milliseconds: 30)))
            self.waiting[pause] = { [unowned self] _ in self.pay(order, try: number + 1, unpassed: unpassed) }
        }
    }

    /// Derives each request's key as the SDKs do (docs/reference/worker-protocol.md, "Derived keys").
    private func sendRequests(of order: Int, at key: String, _ execute: NodeFrame.Execute) -> WorkerFrame.Outcome {
        let earlier = self.scenario.world.flaw == .forgottenRequests ? nil : execute.requests
        let origin = digest(earlier?.run ?? self.start.run, earlier?.key ?? key, execute.idempotencyKey)
        let refused = ["debit \(order)", "credit \(order)"].lazy.compactMap { request -> String? in
            let keys = (0...).lazy.map { String(digest(origin, request, "\($0)").prefix(EarlierRequests.keyLength)) }
            let key = keys.first { earlier?.failed.contains($0) != true } ?? ""
            return self.scenario.answers(request, key: key, in: self.start.run) ? nil : key
        }
        let failed = refused.first { _ in true }
        var end = WorkerFrame.Outcome(error: failed != nil || self.scenario.fails() ? PaymentScenario.failure : nil)
        end.failedRequests = self.start.keepsAnswers == true ? [failed].compactMap(\.self) : nil
        return end
    }

    private func undo(_ keys: ArraySlice<String>, hasFailed: Bool = false) {
        guard let undone = keys.first else {
            let error = hasFailed ? AgentError(.undoFailed, "a refund has timed out") : nil
            return self.end(with: .finish(WorkerFrame.Outcome(error: error)))
        }
        let key = WorkerFrame.undoPrefix + undone
        let frame = WorkerFrame.Step(StepIdentity(key: key, kind: .undo, name: nil, input: nil), once: false)
        self.step(frame, key: key) { [unowned self] _ in
            WorkerFrame.Outcome(error: self.scenario.refund(String(undone.prefix { $0 != "~" })))
        } then: { [unowned self] outcome in
            self.undo(keys.dropFirst(), hasFailed: hasFailed || (try? outcome.get()) == nil)
        }
    }

    // MARK: Frames

    private func step(
        _ frame: WorkerFrame.Step, key: String, body: @escaping (NodeFrame.Execute) -> WorkerFrame.Outcome,
        then next: @escaping (Outcome) -> Void
    ) {
        self.send(.step(key: key, frame))
        self.waiting[key] = { [unowned self] answer in
            guard case .execute(let execute) = answer else { return next(answer.outcome ?? .success(.null)) }
            let end = body(execute)
            self.worker.after(Scheduler.shared.draw(0...60)) { [weak self] in
                self?.send(.end(key: key, end))
                self?.waiting[key] = { next($0.outcome ?? end.error.map { .failure($0.error) } ?? .success(.null)) }
            }
        }
    }

    private func send(_ frame: WorkerFrame) {
        self.link.post(Array("{\"id\":\(self.id),".utf8) + JSON.encode(frame).dropFirst(), of: self.id)
    }

    private func end(with frame: WorkerFrame) {
        self.send(frame)
        self.link.executions[self.id] = nil
        self.worker.closeIfDrained(self.link)
    }
}
