import MeshAPI
import MeshRuns

/// The SDK's part of one execution. It hands out outcomes one at a time in the journal's order, and holds new requests
/// until the replay is over or stuck.
final class OrderedSteps: Execution, @unchecked Sendable {
    typealias Outcome = Result<JSONValue, AgentError>

    private struct Request {
        var receive: (Outcome) -> Void
        var execute: ((String) -> Void)?
        /// What its function has returned, until the node has recorded that.
        var own: Outcome?
        var answer: NodeFrame.Answer?
        var isExecuting = false
    }

    var function: BillingFunction?
    private let id: Int
    private let start: NodeFrame.Run
    private let order: RecordedOrder
    private var until: Int64?
    private var positions: [String: Int]
    private var positionCount: Int
    /// The recorded steps that the function must still ask for.
    private var expected: [String]
    private var requests: [String: Request] = [:]
    private var held: [(key: String, send: () -> Void)] = []
    private var isLive: Bool
    private var hasEnded = false
    /// Grows with everything that happens.
    private var progress = 0
    private unowned let link: WorkerLink
    private unowned let worker: SimulatedWorker
    private unowned let world: World

    init(_ id: Int, _ start: NodeFrame.Run, on link: WorkerLink, of worker: SimulatedWorker, in world: World) {
        let order = start.order ?? RecordedOrder()
        (self.id, self.start, self.order, self.link, self.worker, self.world) = (id, start, order, link, worker, world)
        self.positions = Dictionary(zip(order.ended, 0...)) { first, _ in first }
        self.expected = order.ended.filter { !order.optional.contains($0) }
        (self.positionCount, self.isLive) = (order.ended.count, order.ended.isEmpty)
    }

    func receive(_ frame: NodeFrame, until: Int64?) {
        self.until = until ?? self.until
        switch frame {
        case .run: self.function?.begin()
        case .stop: self.end(with: .stopped)
        case .order(let keys): for key in keys { self.list(key) }
        case .answer(let key, .absent): self.positions[key] = nil
        case .answer(let key, .execute(let order)):
            let execute = self.requests[key]?.execute
            self.world.checks.require(execute != nil, .askedFor, "step \(key) of \(self.start.run)")
            execute?(order.idempotencyKey)
        case .answer(let key, let answer):
            self.list(key)
            self.requests[key]?.answer = answer
        case .note, .describe: break
        }
        self.handOut()
    }

    // MARK: The function's requests

    func call(_ call: WorkerFrame.Call, key: String, then receive: @escaping (Outcome) -> Void) {
        self.ask(key, Request(receive: receive)) { [unowned self] in self.send(.request(key: key, .call(call))) }
    }

    /// - Parameter body: is called with the idempotency key if the step executes.
    func step(
        _ frame: WorkerFrame.Step, key: String, isKeyed: Bool, then receive: @escaping (Outcome) -> Void,
        body: @escaping (String) -> Outcome
    ) {
        let execute = { [unowned self] (idempotencyKey: String) in
            let outcome = body(idempotencyKey)
            self.requests[key]?.execute = nil
            self.requests[key]?.isExecuting = true
            self.after(Scheduler.shared.draw(0...60)) { steps in
                var end = WorkerFrame.Outcome()
                switch outcome {
                case .success(let value): end.value = value
                case .failure(let error): end.error = FrameFailure(error)
                }
                (end.keyed, end.clock) = (isKeyed ? true : nil, steps.worker.clock)
                steps.requests[key]?.own = outcome
                steps.requests[key]?.isExecuting = false
                steps.send(.end(key: key, end))
            }
        }
        self.ask(key, Request(receive: receive, execute: execute)) { [unowned self] in
            var (frame, seed) = (frame, String?.none)
            if let grant = self.start.grant, self.worker.clock < self.until ?? .min, !self.link.isDraining,
                !self.order.ended.contains(key), !self.order.open.contains(key), grant.covers(frame)
            {
                seed = grant.seed
            }
            (frame.begun, frame.clock) = (seed == nil ? nil : true, self.worker.clock)
            self.send(.step(key: key, frame))
            if let seed { execute(digest(seed, key)) }
        }
    }

    /// Returns whether it has canceled a step.
    func finish(_ outcome: WorkerFrame.Outcome) -> Bool {
        let unsent = self.held.map(\.key).filter { !self.order.open.contains($0) }
        let open = self.requests.keys.sorted().filter { !unsent.contains($0) }
        for key in open { self.send(.cancel(key: key)) }
        self.end(with: .finish(outcome))
        return !open.isEmpty
    }

    private func ask(_ key: String, _ request: Request, send: @escaping () -> Void) {
        self.requests[key] = request
        self.expected.removeAll { $0 == key }
        if self.isLive || self.order.ended.contains(key) { send() } else { self.held.append((key, send)) }
    }

    // MARK: Order

    private func list(_ key: String) {
        guard self.positions[key] == nil else { return }
        self.positions[key] = self.positionCount
        self.positionCount += 1
    }

    private func handOut() {
        self.progress += 1
        while !self.hasEnded {
            let awaited = self.requests.filter { !$0.value.isExecuting }.keys
            let next = awaited.compactMap { key in self.positions[key].map { (key: key, position: $0) } }
                .min { $0.position < $1.position }
            let missing = self.expected.first.flatMap { self.positions[$0] }
            if !self.isLive, missing == nil, next?.position ?? .max >= self.order.ended.count {
                self.isLive = true
                while !self.held.isEmpty { self.held.removeFirst().send() }
            }
            if let missing, missing < next?.position ?? .max { return self.giveUpIfStuck(at: missing) }
            guard let key = next?.key, let request = self.requests[key], let answer = request.answer else { return }
            self.requests[key] = nil
            guard let outcome = answer.outcome ?? request.own else {
                self.after(2_000) { $0.send(.stall(key: key, reason: "the code waits for a step that was canceled")) }
                continue
            }
            request.receive(outcome)
        }
    }

    private func giveUpIfStuck(at position: Int) {
        let (progress, isCopied) = (self.progress, position < self.order.copied)
        self.after(isCopied ? 100 : 2_000) { steps in
            let isAnswered = steps.requests.allSatisfy { steps.positions[$0.key] == nil || $0.value.answer != nil }
            guard steps.progress == progress, isAnswered else { return }
            guard isCopied else {
                return steps.send(
                    .stall(key: steps.order.ended[position], reason: "the code does not ask for the step"))
            }
            steps.expected.removeAll(where: steps.order.ended.prefix(steps.order.copied).contains)
            steps.handOut()
        }
    }

    // MARK: Frames

    private func send(_ frame: WorkerFrame) {
        self.link.post(Array("{\"id\":\(self.id),".utf8) + JSON.encode(frame).dropFirst(), of: self.id)
    }

    private func end(with frame: WorkerFrame) {
        self.hasEnded = true
        self.send(frame)
        self.link.executions[self.id] = nil
        self.worker.closeIfDrained(self.link)
    }

    /// Only its link keeps an execution alive, so nothing happens after its end.
    private func after(_ milliseconds: Int, _ action: @escaping (OrderedSteps) -> Void) {
        self.worker.after(milliseconds) { [weak self] in self.map(action) }
    }
}
