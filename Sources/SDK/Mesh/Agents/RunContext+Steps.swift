internal import MeshAPI
public import MeshRuns
internal import MeshSupport

// Steps with a timeout, retries or an undo.
extension RunContext {
    /// A step that may have a timeout, further tries, and a closure that undoes it.
    ///
    /// ```swift
    /// let seat = try await run.step("reserve", timeout: .seconds(10), retry: RetryPolicy(attempts: 5)) { step in
    ///     try await airline.reserve(flight, key: step.idempotencyKey)
    /// } undo: { seat, _ in
    ///     try await airline.release(seat)
    /// }
    /// ```
    ///
    /// - Parameters:
    ///   - name: says what the step does, such as `search`.
    ///   - input: what the step works on. A retry recognizes the step by it, and a replay stalls if it differs.
    ///   - once: after a crash during `body`, the step fails with `outcome_unknown`. Neither that nor a timeout is retried.
    ///   - timeout: cancels a try that takes longer, which then fails with `step_timeout`.
    ///   - retry: tries again after an error, and withdraws the failed try's chunks. All tries have the same `idempotencyKey`,
    ///     and a request of a ``NodeClient`` that an earlier try has had answered keeps its answer.
    ///   - body: the work. It must not use the run's context, since a replay skips it.
    ///   - undo: gets the step's result if the run is canceled or times out later. The newest step is undone first, with
    ///     its own `timeout` and `retry`. A run that fails is undone if its agent has ``Agent/undoesOnFailure``.
    @discardableResult @_disfavoredOverload
    public func step<Value: Codable & Sendable>(
        _ name: String, input: (any Encodable & Sendable)? = nil, once: Bool = false, timeout: Duration? = nil,
        retry: RetryPolicy? = nil,
        _ body: @escaping @Sendable (RunStep) async throws -> Value,
        undo: (@Sendable (Value, RunStep) async throws -> Void)? = nil
    ) async throws -> Value {
        let host = try self.agentHost
        let name = self.stable(name)
        try retry?.check()
        if let timeout, timeout <= .zero { throw AgentError(.invalidArgument, "a step's timeout must be above 0") }
        let options = StepOptions(once: once, isUndoable: undo != nil)
        func addUndo(of key: String, value: @escaping @Sendable (any AgentHost) async throws -> Value) {
            guard let undo else { return }
            let undoing = StepIdentity(key: WorkerFrame.undoPrefix + key, kind: .undo, name: name, input: nil)
            host.addUndo(of: key) { host in
                let value = try await value(host)
                _ = try await host.tries(of: undoing, StepOptions(), timeout: timeout, retry: retry) { step in
                    try await undo(value, step)
                    return ExactJSON.null
                }
            }
        }
        let first = try self.identity(of: name, input: input)
        let done = try await host.tries(of: first, options, timeout: timeout, retry: retry, body) { key in
            // The node may have recorded the step before its branch was canceled.
            guard host.replaying != nil else { return }
            addUndo(of: key) { host in
                try await host.decode(
                    host.recordedResult(of: key) ?? .null, of: key, code: .invalidOutput,
                    as: "the result of step \(key)")
            }
        }
        addUndo(of: done.key) { _ in done.value }
        return done.value
    }
}

extension AgentHost {
    /// Each try is a step, and each pause a sleep.
    fileprivate func tries<Value: Codable & Sendable>(
        of first: StepIdentity, _ options: StepOptions, timeout: Duration?, retry: RetryPolicy?,
        _ body: @escaping @Sendable (RunStep) async throws -> Value, onCancel: (_ key: String) -> Void = { _ in }
    ) async throws -> RunContext.Recorded<Value> {
        var step = first
        var options = options
        var number = 1
        func pause(after error: AgentError) -> Duration? {
            options.once && error.has(.stepTimeout) ? nil : retry?.pause(after: number, error: error)
        }
        while true {
            do {
                return try await self.step(step, options: options) { running in
                    do {
                        guard let timeout else { return try await body(running) }
                        let error = AgentError(.stepTimeout, "step \(running.key) took longer than \(timeout)")
                        return try await withTimeout(timeout, throwing: error) { try await body(running) }
                    } catch {
                        if !Task.isCancelled, pause(after: AgentError(thrown: error)) != nil { running.reset() }
                        throw error
                    }
                }
            } catch let error as CancellationError {
                onCancel(step.key)
                throw error
            } catch let error as AgentError {
                guard let pause = pause(after: error) else { throw error }
                number += 1
                step.key = "\(first.key)~\(number)"
                options.firstTry = first.key
                try await self.sleep(
                    for: pause, as: StepIdentity(key: "\(step.key)~wait", kind: .sleep, name: nil, input: nil))
            }
        }
    }

    /// Executes all of them, in order, and throws `undo_failed` if one has failed.
    func execute(_ undos: [(key: String, undo: Undo)]) async throws {
        var failures: [String] = []
        for (key, undo) in undos {
            do { try await undo(self) } catch let error as AgentError { failures.append("\(key): \(error.message)") }
        }
        guard failures.isEmpty else { throw AgentError(.undoFailed, failures.joined(separator: "; ")) }
    }
}
