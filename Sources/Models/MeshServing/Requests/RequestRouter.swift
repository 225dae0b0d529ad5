internal import MeshAPI
internal import MeshCore
internal import MeshModels
internal import MeshRuns
internal import Metrics
internal import Synchronization

/// Takes this node's requests for served models to replicas, and queues them while there is none.
final class RequestRouter: Sendable {
    private struct Traffic {
        var requests = 0
        var waiting = 0
        var queue = RequestQueue()
        /// Requests in progress, by replica.
        var active: [Int: Int] = [:]
        var lastEnd: ContinuousClock.Instant?
        /// The planner's latest answer, and when it was asked.
        var obstacle: (value: Obstacle, askedAt: ContinuousClock.Instant)?
    }

    /// A try that ended before the first bytes of the response.
    private struct Miss: Error {
        var reason: String
        /// The request may be what broke the engine.
        var reachedEngine = false
    }

    /// More tries would let one request crash every replica.
    private static let engineFailuresMax = 3
    /// Before a request tries the same replica again.
    private static let retryPause = Duration.milliseconds(500)

    /// Fires when a replica may have become available.
    let changed: Signal
    private let mesh: any MeshClient
    private let catalog: DeploymentCatalog
    private let ledger: LedgerClient
    private let pipes: PipeService
    private let onWaiting: @Sendable () -> Void
    private let traffic = Mutex<[String: Traffic]>([:])

    init(
        mesh: any MeshClient, catalog: DeploymentCatalog, ledger: LedgerClient, pipes: PipeService, changed: Signal,
        onWaiting: @escaping @Sendable () -> Void
    ) {
        self.mesh = mesh
        self.catalog = catalog
        self.ledger = ledger
        self.pipes = pipes
        self.changed = changed
        self.onWaiting = onWaiting
    }

    /// By key.
    var demand: [String: Demand] {
        self.traffic.withLock { traffic in
            traffic.mapValues {
                Demand(depth: $0.requests, waiting: $0.waiting, idleFor: $0.lastEnd.map { (.now - $0).milliseconds })
            }
        }
    }

    func learn(_ obstacles: [String: Obstacle], askedAt: ContinuousClock.Instant) {
        self.traffic.withLock { traffic in
            for key in traffic.keys { traffic[key]?.obstacle = obstacles[key].map { ($0, askedAt) } }
        }
        self.changed.fire()
    }

    func forget(allBut keys: Set<String>) {
        self.traffic.withLock { $0 = $0.filter { keys.contains($0.key) || $0.value.requests > 0 } }
    }

    func post(
        _ path: String, body: [UInt8], contentType: String, to name: String, read: (ServedResponse) async throws -> Void
    ) async throws {
        let model = self.mesh.model(withAlias: name)
        let key = try self.catalog.model(model).deployment.key
        let began = ContinuousClock.now
        self.update(key) { $0.requests += 1 }
        defer {
            self.update(key) { traffic in
                traffic.requests -= 1
                traffic.lastEnd = .now
            }
        }
        var attempt = Attempt(model: model, body: body, began: began)
        while true {
            let replica: Ledger.Replica
            do { replica = try await self.acquire(for: &attempt) } catch {
                guard let answer = attempt.lastAnswer, !Task.isCancelled else { throw error }
                return try await read(answer.response)
            }
            defer { self.release(replica) }
            do {
                return try await self.send(path, body: body, contentType: contentType, to: replica) { response in
                    Metrics.Timer(label: "meshnode_serving_first_token", dimensions: [("model", model)])
                        .record(duration: .now - began)
                    try await read(response)
                }
            } catch let answer as FailedAnswer {
                attempt.lastAnswer = answer
                attempt.failedOn.insert(replica.id)
                attempt.engineFailures += 1
                if attempt.engineFailures >= Self.engineFailuresMax { return try await read(answer.response) }
            } catch let miss as Miss {
                try Task.checkCancellation()
                attempt.missedAt[replica.id] = .now
                attempt.lastMiss = miss.reason
                attempt.engineFailures += miss.reachedEngine ? 1 : 0
                guard attempt.engineFailures < Self.engineFailuresMax else {
                    if let answer = attempt.lastAnswer { return try await read(answer.response) }
                    throw MeshError(
                        .unavailable,
                        "model '\(model)' failed this request \(attempt.engineFailures) times: \(miss.reason)",
                        hint: Self.hint(model))
                }
            }
        }
    }

    // MARK: Choosing

    /// What a request remembers between its tries.
    private struct Attempt {
        let model: String
        let body: [UInt8]
        let began: ContinuousClock.Instant
        lazy var affinity = Affinity.key(of: self.body)
        var missedAt: [Int: ContinuousClock.Instant] = [:]
        var lastMiss: String?
        var engineFailures = 0
        /// The replicas that gave a `FailedAnswer`. The request may be the cause, so none of them gets it again.
        var failedOn: Set<Int> = []
        var lastAnswer: FailedAnswer?
    }

    private func acquire(for attempt: inout Attempt) async throws -> Ledger.Replica {
        let model = attempt.model
        let key = Deployment.Kind.model.key(of: attempt.model)
        var isWaiting = false
        let caller = ModelCaller.current
        let ticket = self.update(key) { $0.queue.join(priority: caller.priority, lane: caller.lane) }
        defer {
            if isWaiting { self.changeQueue(of: model, by: -1) }
            // Its place may have kept a slot from another request.
            if self.update(key, { $0.queue.leave(ticket, isServed: false) }) { self.changed.fire() }
        }
        while true {
            let version = self.changed.version
            let (deployment, options) = try self.catalog.model(model)
            let failedOn = attempt.failedOn
            let replicas = self.ledger.current.replicas(of: key).filter { !failedOn.contains($0.id) }
            if let answer = attempt.lastAnswer, !replicas.contains(where: \.isReady) { throw answer }
            let isLate = ContinuousClock.now > attempt.began + options.queueTimeout
            if !isLate,
                let replica = self.take(among: replicas, limit: options.concurrencyMax, ticket: ticket, for: &attempt)
            {
                return replica
            }
            let obstacle = self.update(key) { $0.obstacle }.flatMap {
                $0.askedAt >= attempt.began && $0.value.revision == deployment.revision ? $0.value : nil
            }
            if let obstacle, obstacle.isLasting, replicas.allSatisfy(\.isStopping) {
                throw MeshError(
                    .unavailable, "model '\(model)' cannot run on any node. \(obstacle.reason)", hint: Self.hint(model),
                    retryAfter: .seconds(5))
            }
            if isLate {
                let state =
                    replicas.contains(where: \.isStarting)
                    ? "it is still starting" : replicas.isEmpty ? "none was placed; is there a quorum?" : "all are busy"
                throw MeshError(
                    .unavailable,
                    "no replica of model '\(model)' took the request within spec.queue.timeout: "
                        + (obstacle?.reason ?? attempt.lastMiss ?? state), hint: Self.hint(model),
                    retryAfter: .seconds(5))
            }
            // A full queue refuses its last request, which need not be the newest.
            guard self.update(key, { $0.queue.position(of: ticket) }) < options.queueMax else {
                throw MeshError(
                    .overloaded, "the queue of model '\(model)' is full: \(counted(options.queueMax, "request"))",
                    hint: "retry later, or raise spec.queue.max or spec.replicas.max", retryAfter: .seconds(2))
            }
            if !isWaiting {
                isWaiting = true
                let length = self.changeQueue(of: model, by: 1)
                if length == 1 { self.onWaiting() }
                if length > options.queueMax { self.changed.fire() }
            }
            try await self.changed.wait(after: version)
        }
    }

    private func take(among replicas: [Ledger.Replica], limit: Int, ticket: Int, for attempt: inout Attempt) -> Ledger
        .Replica?
    {
        let ready = replicas.filter { replica in
            replica.isReady && attempt.missedAt[replica.id].map { .now - $0 >= Self.retryPause } ?? true
        }
        guard let key = ready.first?.key else { return nil }
        let affinity = ready.count > 1 ? attempt.affinity : nil
        let id = self.update(key) { traffic -> Int? in
            let loads = Dictionary(uniqueKeysWithValues: ready.map { ($0.id, traffic.active[$0.id] ?? 0) })
            let slots = replicas.filter(\.isReady).reduce(0) { $0 + max(0, limit - (traffic.active[$1.id] ?? 0)) }
            guard traffic.queue.position(of: ticket) < slots,
                let id = Affinity.choose(for: affinity, among: loads.filter { $0.value < limit })
            else { return nil }
            traffic.queue.leave(ticket, isServed: true)
            traffic.active[id, default: 0] += 1
            return id
        }
        return ready.first { $0.id == id }
    }

    private func release(_ replica: Ledger.Replica) {
        let hasQueue = self.update(replica.key) { traffic in
            traffic.active[replica.id] = traffic.active[replica.id].flatMap { $0 > 1 ? $0 - 1 : nil }
            return traffic.queue.count > 0
        }
        if hasQueue { self.changed.fire() }
    }

    @discardableResult
    private func changeQueue(of model: String, by change: Int) -> Int {
        self.update(Deployment.Kind.model.key(of: model)) { traffic in
            traffic.waiting += change
            Gauge(label: "meshnode_serving_queue", dimensions: [("model", model)]).record(traffic.waiting)
            return traffic.waiting
        }
    }

    private func update<Value>(_ key: String, _ change: (inout Traffic) -> Value) -> Value where Value: Sendable {
        self.traffic.withLock { change(&$0[key, default: Traffic()]) }
    }

    private static func hint(_ model: String) -> String { "see 'meshnode models explain \(model)'" }

    // MARK: Sending

    private func send(
        _ path: String, body: [UInt8], contentType: String, to replica: Ledger.Replica,
        read: (ServedResponse) async throws -> Void
    ) async throws {
        guard let node = NodeID(replica.node) else { throw Miss(reason: "its node is unknown") }
        let name = self.mesh.name(of: node)
        let isInline = 1...EngineProxy.Call.inlineBytesMax ~= body.count
        let call = EngineProxy.Call(
            replica: replica.id, path: path, traceparent: StepActivity.current?.traceparent, contentType: contentType)
        let request = JSON.encode(call) + [0x0A] + (isInline ? body : [])
        try await self.pipes.withPipe(to: node, request: request) { pipe in
            let head: [UInt8]
            do {
                if !isInline { try await pipe.send(body) }
                head = try await pipe.receive() ?? []
            } catch let error as MeshError {
                throw Miss(reason: error.message)
            }
            let tag = head.first.flatMap(EngineProxy.Tag.init)
            let text = String(decoding: head.dropFirst(), as: UTF8.self)
            if tag == .failed { throw Miss(reason: "the engine on \(name) failed: \(text)", reachedEngine: true) }
            guard tag == .head, let status = Int(text.prefix(3)) else {
                throw Miss(reason: "the replica on \(name) takes no requests")
            }
            if status == 503 { throw Miss(reason: "the engine on \(name) answered 503", reachedEngine: true) }
            let response = ServedResponse(status: status, contentType: String(text.dropFirst(4))) {
                let message = try await pipe.receive() ?? []
                switch message.first.flatMap(EngineProxy.Tag.init) {
                case .data: return Array(message.dropFirst())
                case .end: return nil
                default:
                    let reason = String(decoding: message.dropFirst(), as: UTF8.self)
                    throw MeshError(
                        .unavailable,
                        "the replica on \(name) was lost during its answer" + (reason.isEmpty ? "" : ": \(reason)"),
                        retryAfter: .seconds(1))
                }
            }
            guard EngineFaults.isFault(status: status) else { return try await read(response) }
            let answer: FailedAnswer
            do { answer = try await FailedAnswer(reading: response) } catch {
                throw Miss(reason: "the engine on \(name) answered \(status) and was lost", reachedEngine: true)
            }
            if answer.isWhole { throw answer }
            try await read(answer.response)
        }
    }
}
