internal import MeshAPI
internal import MeshRuns
internal import Synchronization

/// Records the requests that a run's function sends with a client outside its steps, so that no replay repeats them.
///
/// Their steps have a branch of their own and no position, so they change neither the keys nor the order of other steps.
/// The keys are a format (docs/reference/worker-protocol.md, "Calls of a client").
final class ClientCalls: Sendable {
    private struct State {
        var counts: [String: Int] = [:]
        /// The recorded keys that no call has taken, the oldest first.
        var free: [String]
        var open = 0
        /// The function has returned.
        var hasEnded = false
    }

    static let prefix = "mesh:client#0/"
    @TaskLocal private static var current: ClientCalls?

    private let run: WorkerRun
    private let recorded: Set<String>
    private let state: Mutex<State>

    private init(_ run: WorkerRun) {
        let keys = (run.start.order.map { $0.ended + $0.open } ?? []).filter { $0.hasPrefix(Self.prefix) }
        self.run = run
        self.recorded = Set(keys)
        self.state = Mutex(State(free: keys))
    }

    /// Executes a run's function. It waits for the requests of tasks that the function has left behind.
    static func recording<Value>(in run: WorkerRun, _ function: () async throws -> Value) async throws -> Value {
        guard !run.start.ephemeral else { return try await function() }
        let calls = ClientCalls(run)
        if !calls.recorded.isEmpty { run.skip(Self.prefix) }
        let result: Result<Value, any Error>
        do { result = .success(try await Self.$current.withValue(calls) { try await function() }) } catch {
            result = .failure(error)
        }
        calls.state.withLock { $0.hasEnded = true }
        _ = try await run.wait { _ in calls.state.withLock { $0.open == 0 ? true : nil } }
        return try result.get()
    }

    /// Sends a request that changes something.
    static func once<Value: Codable & Sendable>(
        _ name: String, path: String, body: [UInt8]?, _ send: () async throws -> Value
    ) async throws -> Value {
        guard StateChanges.step == nil, let calls = Self.current, calls.begin() else { return try await send() }
        defer {
            calls.state.withLock { $0.open -= 1 }
            calls.run.progressed.fire()
        }
        let (start, isPast) = (calls.run.start, calls.run.sequencer?.hasUnasked == true)
        let (key, request) = calls.key(name, path: path, body: body ?? [], isPast: isPast)
        // Older code has passed this place without a record, and here the node takes no new step.
        let isStrict =
            start.changed == true || start.undo != nil || start.earlier != nil || calls.run.setup.checks != nil
        if isPast, isStrict, !calls.recorded.contains(key) {
            return try await DerivedKeys.deriving(from: ["call", start.run, key]) { try await send() }
        }
        let identity = StepIdentity(key: key, kind: .step, name: "mesh.\(name)", input: .string(request))
        return try await calls.run.step(identity, options: StepOptions()) { step in
            _ = step.idempotencyKey  // A retry then takes the step for an effect.
            return try await send()
        }.value
    }

    private func begin() -> Bool {
        self.state.withLock { state in
            if !state.hasEnded { state.open += 1 }
            return !state.hasEnded
        }
    }

    /// The step's key, and the digest of the request that it was made for.
    ///
    /// - Parameter isPast: an earlier execution has come further. It has then sent this request, perhaps with another body.
    private func key(_ name: String, path: String, body: [UInt8], isPast: Bool) -> (key: String, request: String) {
        let place = "\(Self.prefix)\(name).\(SHA256.digest(of: [Array(path.utf8)]).prefix(12))."
        let stem = place + String(SHA256.digest(of: [Array(path.utf8), body]).prefix(16))
        let key: String = self.state.withLock { state in
            let own = "\(stem)#\(state.counts[stem, default: 0])"
            state.counts[stem, default: 0] += 1
            let similar = isPast ? state.free.firstIndex(where: { $0.hasPrefix(place) }) : nil
            if let index = state.free.firstIndex(of: own) ?? similar { return state.free.remove(at: index) }
            // Another call has taken this record, and the node allows a key once in an execution.
            return self.recorded.contains(own) ? own + "~again" : own
        }
        return (key, String(key.dropFirst(place.count).prefix(16)))
    }
}
