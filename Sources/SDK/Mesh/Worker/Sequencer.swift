internal import Dispatch
internal import MeshAPI
internal import MeshRuns
internal import Synchronization

/// Hands a function its outcomes one at a time, whenever all its tasks wait. `RequestQueue` says in which order.
final class Sequencer: Sendable {
    private struct State {
        var queue: RequestQueue
        var executor: FunctionExecutor?
        var obstacle: RequestQueue.Obstacle?
        var sentNotes = 0
    }

    /// How long the closure of a canceled step may delay the other outcomes.
    private static let unwindSeconds = 2

    /// Every execution has followed the journal's order.
    let isExact: Bool
    /// The keys of the steps that earlier executions have ended, and of those that they have left open.
    let ended: Set<String>
    let open: Set<String>
    /// Those of `ended` that the function need not ask for.
    let optional: Set<String>
    /// Those that a retry has copied. It may take another path, and never ask for them.
    private let copied: Set<String>
    private let replaySeconds: Int
    private let send: @Sendable (WorkerFrame) -> Void
    private let state: Mutex<State>

    /// - Parameter replaySeconds: how long the function may take to ask for the step that the journal has next.
    init(_ recorded: RecordedOrder, replaySeconds: Int, send: @escaping @Sendable (WorkerFrame) -> Void) {
        self.ended = Set(recorded.ended)
        self.open = Set(recorded.open)
        self.optional = Set(recorded.optional)
        self.copied = Set(recorded.ended.prefix(recorded.copied))
        self.isExact = recorded.exact
        self.replaySeconds = replaySeconds
        self.send = send
        self.state = Mutex(State(queue: RequestQueue(recorded)))
    }

    func run<Value: Sendable>(_ function: () async throws -> Value) async throws -> Value {
        let executor = FunctionExecutor { self.advance() }
        self.state.withLock { $0.executor = executor }
        defer {
            self.perform(self.change { $0.end() })
            self.state.withLock { $0.executor = nil }
        }
        return try await withExecutor(executor, function)
    }

    /// Calls `work` once the request may be sent, and returns its result in the request's turn.
    func ordered<Value>(_ request: RequestQueue.Request, _ work: () async throws -> Value) async throws -> Value {
        let id = self.change { $0.add(request) }
        return try await withTaskCancellationHandler {
            let result: Result<Value, any Error>
            do {
                try await self.suspend { $0.hold(id, $1) }
                result = .success(try await work())
            } catch { result = .failure(error) }
            try await self.suspend { $0.finish(id, $1) }
            return try result.get()
        } onCancel: {
            self.perform(self.change { $0.interrupt(id, with: CancellationError()) })
        }
    }

    func receive(_ frame: NodeFrame) {
        self.change { queue in
            switch frame {
            case .answer(let key, let answer): queue.receive(answer, key: key)
            case .order(let keys): for key in keys { queue.positions.list(key) }
            case .note(let events): queue.positions.read(note: events)
            default: break
            }
        }
    }

    func add(chunk: ExactJSON, at index: Int, of key: String) {
        self.change { $0.positions.add(chunk: chunk, at: index, of: key) }
    }
    func skip(_ scope: String) { self.change { $0.positions.skip(scope) } }

    var hasUnasked: Bool { self.state.withLock { $0.queue.positions.hasUnasked } }
    var sentNotes: Int { self.state.withLock { $0.sentNotes } }

    /// Records the chunks that the function has read. Call it before each frame that may depend on them.
    func sendNote() {
        let events = self.state.withLock { state in
            let events = state.queue.positions.takeNote()
            if !events.isEmpty { state.sentNotes += 1 }
            return events
        }
        if !events.isEmpty { self.send(.note(events)) }
    }

    private func suspend(_ add: (inout RequestQueue, RequestQueue.Waiter) -> RequestQueue.Action) async throws {
        try await withCheckedThrowingContinuation { waiter in self.perform(self.change { add(&$0, waiter) }) }
    }

    private func change<Value: Sendable>(_ body: (inout RequestQueue) -> Value) -> Value {
        let (value, executor) = self.state.withLock { (body(&$0.queue), $0.executor) }
        executor?.wake()
        return value
    }

    private func advance() {
        let action = self.state.withLock { $0.queue.next() }
        let obstacle: RequestQueue.Obstacle? = if case .wait(let obstacle) = action { obstacle } else { nil }
        if self.state.withLock({ exchange(&$0.obstacle, with: obstacle) }) != obstacle, let obstacle {
            let seconds = if case .missing = obstacle { self.replaySeconds } else { Self.unwindSeconds }
            DispatchQueue.global().asyncAfter(deadline: .now() + .seconds(seconds)) { [weak self] in
                self?.expire(obstacle)
            }
        }
        self.perform(action)
    }

    private func expire(_ obstacle: RequestQueue.Obstacle) {
        guard self.state.withLock({ $0.obstacle == obstacle && $0.executor != nil }) else { return }
        // In another order, the function could compute other values than those that its steps have acted on.
        if case .missing(let key) = obstacle, !self.copied.contains(key) {
            let reason =
                "the code has not asked for step \(key) within \(self.replaySeconds) s, which the journal has next"
            return self.send(.stall(key: key, reason: reason))
        }
        self.change { $0.passOver(obstacle, copied: self.copied) }
    }

    private func perform(_ action: RequestQueue.Action) {
        switch action {
        case .wait: return
        case .resume(let waiters, let error):
            for waiter in waiters { waiter.resume(with: error.map { .failure($0) } ?? .success(())) }
        case .chunk(let data, let index, let id, let receiver):
            do { try receiver(data, index) } catch { self.perform(self.change { $0.interrupt(id, with: error) }) }
            if self.state.withLock({ $0.queue.positions.isNoteFull }) { self.sendNote() }
        }
        // The task that continues may have another executor.
        self.state.withLock { $0.executor }?.wake()
    }
}
