internal import MeshAPI
internal import MeshRuns

/// Decides which of a function's requests continues next, in the same way in every execution.
///
/// Outcomes come by position. A cancellation and a lookup have none, and come before any further outcome.
struct RequestQueue {
    typealias Waiter = CheckedContinuation<Void, any Error>

    struct Request {
        /// Nil for a lookup.
        var key: String?
        var receiver: AgentHost.ChunkReceiver?
        /// The function gets it instead of the outcome.
        var interruption: (any Error)?
        /// Waits for the permission to send the request.
        var held: Waiter?
        /// Has the answer, and waits for its turn.
        var done: Waiter?
    }

    /// What keeps the other requests waiting, until a deadline.
    enum Obstacle: Equatable {
        /// The function has not asked for the step that the journal has next.
        case missing(String)
        /// The closure of a canceled step has not returned.
        case unwinding(Int)
    }

    enum Action {
        case resume([Waiter], throwing: (any Error)? = nil)
        case chunk(ExactJSON, index: Int, request: Int, AgentHost.ChunkReceiver)
        case wait(Obstacle?)
    }

    var positions: Positions
    private var requests: [Int: Request] = [:]
    private var count = 0
    /// The requests that come before any further outcome.
    private var urgent: [Int] = []
    /// The requests that come as soon as they are done, since their deadline has passed.
    private var overdue: Set<Int> = []
    /// Everything recorded was handed out, so new steps may begin.
    private var isLive: Bool
    private var isOver = false

    init(_ recorded: RecordedOrder) {
        self.positions = Positions(recorded)
        self.isLive = recorded.ended.isEmpty && recorded.notes == 0
    }

    mutating func add(_ request: Request) -> Int {
        self.count += 1
        self.requests[self.count] = request
        if let key = request.key { self.positions.ask(key) } else { self.urgent.append(self.count) }
        return self.count
    }

    /// A new step waits for the end of the replay, since a recorded outcome may cancel it.
    mutating func hold(_ id: Int, _ waiter: Waiter) -> Action {
        let request = self.requests[id]
        let isRecorded = self.positions.isRecorded(request?.key.flatMap(self.positions.outcome))
        if self.isOver || self.isLive || isRecorded { return .resume([waiter]) }
        if let error = request?.interruption { return .resume([waiter], throwing: error) }
        self.requests[id]?.held = waiter
        return .wait(nil)
    }

    mutating func finish(_ id: Int, _ waiter: Waiter) -> Action {
        if self.isOver { return .resume([waiter]) }
        self.requests[id]?.done = waiter
        // A request that has failed before it reached the node has no position.
        let hasPosition = self.requests[id]?.key.flatMap(self.positions.outcome) != nil
        if self.overdue.remove(id) != nil || !hasPosition && !self.urgent.contains(id) { self.urgent.append(id) }
        return .wait(nil)
    }

    mutating func interrupt(_ id: Int, with error: any Error) -> Action {
        guard let request = self.requests[id], request.interruption == nil else { return .wait(nil) }
        self.requests[id]?.interruption = error
        self.requests[id]?.held = nil
        if !self.urgent.contains(id) { self.urgent.append(id) }
        return .resume(request.held.map { [$0] } ?? [], throwing: error)
    }

    mutating func receive(_ answer: NodeFrame.Answer, key: String) {
        switch answer {
        case .execute, .chunk, .reset: break
        case _ where !self.requests.values.contains { $0.key == key }: break
        case .result, .recorded: self.positions.list(key)
        // The function cancels the step again, or a retry executes it anew.
        case .canceled, .absent: self.positions.withdraw(key)
        }
    }

    mutating func passOver(_ obstacle: Obstacle, copied: Set<String>) {
        switch obstacle {
        // The retry has left the path of the earlier run, so each further copy could take as long.
        case .missing: for key in copied { self.positions.ask(key) }
        case .unwinding:
            let slow = self.urgent.filter { self.requests[$0]?.key != nil && self.requests[$0]?.done == nil }
            self.overdue.formUnion(slow)
            self.urgent.removeAll(where: slow.contains)
        }
    }

    /// Cancels the requests that wait here. Later ones do not wait.
    mutating func end() -> Action {
        self.isOver = true
        let waiters = exchange(&self.requests, with: [:]).values.compactMap { $0.held ?? $0.done }
        return .resume(waiters, throwing: CancellationError())
    }

    /// Call it only while the function is at rest.
    mutating func next() -> Action {
        guard !self.isOver, self.positions.missingNotes == 0 else { return .wait(nil) }
        let missing = self.positions.missing()
        let first = self.first
        if !self.isLive, missing == nil, !self.positions.isRecorded(first?.position) {
            self.isLive = true
            let held = self.requests.keys.sorted().compactMap { self.requests[$0]?.held.take() }
            if !held.isEmpty { return .resume(held) }
        }
        if let id = self.urgent.first {
            if let held = self.requests[id]?.held.take() { return .resume([held]) }
            guard self.requests[id]?.done != nil else {
                return .wait(self.requests[id]?.key == nil ? nil : .unwinding(id))
            }
            return self.handOut(self.urgent.removeFirst())
        }
        if let missing, first.map({ missing.position < $0.position }) ?? true {
            let holdsBack = first != nil || self.requests.values.contains { $0.held != nil }
            return .wait(holdsBack ? .missing(missing.key) : nil)
        }
        // A child's chunks come before its end.
        if let first { return self.chunk(of: first.id) ?? self.handOut(first.id) }
        for id in self.requests.keys { if let chunk = self.chunk(of: id) { return chunk } }
        return .wait(nil)
    }

    /// The earliest position that the function waits for.
    private var first: (position: Positions.Position, id: Int)? {
        self.requests.lazy.filter { $0.value.interruption == nil }
            .compactMap { id, request in request.key.flatMap(self.positions.next).map { (position: $0, id: id) } }
            .min { $0.position < $1.position }
    }

    private mutating func chunk(of id: Int) -> Action? {
        guard let request = self.requests[id], request.interruption == nil, let key = request.key,
            let (data, index) = self.positions.takeChunk(of: key)
        else { return nil }
        return .chunk(data, index: index, request: id, request.receiver ?? { _, _ in })
    }

    private mutating func handOut(_ id: Int) -> Action {
        guard let request = self.requests[id], let waiter = request.done else { return .wait(nil) }
        self.requests[id] = nil
        if let key = request.key {
            self.positions.closeStream(key)
            if request.interruption == nil { self.positions.handOut(key) }
        }
        return .resume([waiter], throwing: request.interruption)
    }
}
