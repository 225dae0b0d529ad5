internal import MeshAPI
public import MeshRuns

// For runs that outlast a deploy.
extension RunContext {
    /// The run's labels. Children inherit them. In one process there are none.
    public var labels: [String: String] { self.worker?.start.labels ?? [:] }
    /// The end user on whose behalf the run was started.
    public var user: String? { self.worker?.start.user }

    /// Waits for the run's next signal with this name, and returns its input. Signals are kept until they are received.
    ///
    /// After `timeout` it throws `signal_timeout`. An input that is not a `Value` throws `invalid_input`.
    public func receive<Value: Decodable>(_ name: String, as type: Value.Type = Value.self, timeout: Duration? = nil)
        async throws -> Value
    {
        try checkName(name, of: "a signal")
        let host = try self.agentHost
        let step = self.start(receiving: self.stable(name))
        let input = try await host.receive(self.stable(name), timeout: timeout, as: step)
        return try await host.decode(input, of: step.key, code: .invalidInput, as: "the signal '\(name)'")
    }

    /// In a retry, a name that contains the run's id gets the first run's, so that its step keeps its key.
    func stable(_ name: String) -> String {
        guard let earlier = self.worker?.start.earlier, let first = earlier.first else { return name }
        return (earlier + [self.id]).reduce(name) { $0.replacing(run: $1, with: first) }
    }

    /// False in runs that passed this place before the code had the patch, and otherwise true.
    ///
    /// ```swift
    /// if try await run.patched("fraud-check") { try await run.step("check") { _ in try await check(cart) } }
    /// ```
    ///
    /// A name has one answer for the whole run. In one process it is always true.
    public func patched(_ name: String) async throws -> Bool {
        try checkName(name, of: "a patch")
        return try await self.agentHost.patched(name)
    }

    /// Completes this run, and starts the agent again with `input` and an empty journal.
    ///
    /// The new run takes over the session, the labels, the parent and the waiting signals, and callers get its output.
    /// This works by throwing an error, which must leave `execute`: do not catch it, and do not call this in a race.
    public func continueAsNew(with input: some Encodable & Sendable) throws -> Never {
        throw ContinueAsNew(input: input)
    }

    /// Runs `body` in a branch, and cancels it after `timeout`, which throws `timeout`.
    ///
    /// Unlike a timer of your own, it lasts across crashes and parking, and a replay does not wait for it again.
    public func withTimeout<Value: Sendable>(
        _ timeout: Duration, _ body: @escaping @Sendable (RunContext) async throws -> Value
    ) async throws -> Value {
        try await self.race([true, false], until: .firstOutcome, keepsSignals: true) { isBody, branch in
            if isBody { return try await body(branch) }
            try await branch.sleep(for: timeout)
            throw AgentError(.timeout, "the branch took longer than \(timeout)")
        }
    }
}

/// Carries the next run's input out of `execute`.
struct ContinueAsNew: Error, CustomStringConvertible {
    let input: Payload

    var description: String { "continueAsNew was called inside a step; call it after the step" }
}

func checkName(_ name: String, of what: String) throws(AgentError) {
    guard !name.isSignalName else { return }
    throw AgentError(
        .invalidArgument, "'\(name.prefix(64))' is not a valid name for \(what)", hint: String.signalNameRule)
}
