package import MeshAPI
internal import Synchronization

/// One try of a `retry`, at one node of its flow. It continues the earlier tries (docs/reference/retries.md).
///
/// A node that has completed gives its earlier output. A call that has not completed names its earlier steps, and the
/// host continues their child.
package struct FlowTry: Sendable {
    /// What follows a failed try. The `recover` step records it in its error's details, so it is a stored format.
    private enum Next: String {
        case resume
        /// The flow has refused what its steps have returned, and none of them has had an effect.
        case restart
        /// Only a person can say whether a step has taken effect.
        case stop
    }

    /// Set while a node takes its own steps.
    @TaskLocal private static var current: FlowTry?

    private var node = TriedNode()
    /// False in the first try, and in one that a node of 0.7.0 may replay. Such a try takes a step for every node.
    private var skipsCompleted = false
    /// A child that executes in its parent's task sees the parent's task-local values.
    private let host: ObjectIdentifier

    package init(in run: RunContext) { self.host = ObjectIdentifier(run.host) }

    /// The same try at a part of this node.
    package func part(_ name: String) -> FlowTry {
        var part = self
        part.node = self.node.part(name)
        return part
    }

    /// The next try begins as if there had been none.
    package func forget() { self.node.state.withLock { $0 = TriedNode.State() } }

    /// After a failure that `catching` has recorded, the later tries keep the nodes that have completed.
    package mutating func keepCompleted(after caught: AgentError) {
        if caught.details?["next_try"] != nil { self.skipsCompleted = true }
    }

    // MARK: Steps

    /// Runs a node that takes steps of its own.
    package func noteSteps(_ body: () async throws -> JSONValue) async throws -> JSONValue {
        self.node.state.withLock { $0.hasFailed = false }
        do { return try await Self.$current.withValue(self) { try await body() } } catch let error as AgentError {
            // A person's refusal is an answer.
            self.node.state.withLock { $0.hasFailed = error.step != nil || !error.has(.rejected) }
            throw error
        }
    }

    /// Adds a step to the node in progress. Returns the keys of that node's earlier steps.
    static func note(_ key: String, of run: RunContext) -> [String] {
        guard let current = self.current, current.host == ObjectIdentifier(run.host) else { return [] }
        return current.node.state.withLock { state in
            defer { state.keys.append(key) }
            return state.keys
        }
    }

    /// The output of an earlier try that has completed this node, or else that of `body`.
    ///
    /// A replay may find that a canceled node has completed after all, so skipping a node must not shift other keys. A
    /// call uses up its key either way, and any other node has a branch of its own.
    package func output(
        for input: JSONValue, isCall: Bool = false, in run: RunContext, _ body: (RunContext) async throws -> JSONValue
    ) async throws -> JSONValue {
        let branch = self.skipsCompleted && !isCall ? run.branch() : run
        if self.skipsCompleted, let result = self.node.state.withLock({ $0.result }), result.input == input {
            if isCall { _ = run.key("agent") }
            return result.output
        }
        self.node.state.withLock { $0.result = nil }
        let output = try await body(branch)
        self.node.state.withLock { $0.result = (input, output) }
        return output
    }

    // MARK: Fallbacks

    /// The failure of a `try` whose fallback has had an effect. Its flow must not take effect beside that.
    var standingFailure: AgentError? {
        self.skipsCompleted ? self.node.state.withLock { $0.isStanding ? $0.caught : nil } : nil
    }

    func note(caught error: AgentError) { self.node.state.withLock { $0.caught = error } }

    // MARK: The next try

    /// The details to record with the error that has ended this try.
    fileprivate func plan(after error: AgentError, on host: any RunHost) async throws -> [String: JSONValue] {
        guard host.supportsCurrentFormats else { return [:] }
        guard !error.has(.outcomeUnknown) else { return ["next_try": .string(Next.stop.rawValue)] }
        let (isRefused, fallbacks) = (!self.node.hasFailedStep, self.node.openFallbacks())
        let keys = isRefused ? self.node.keys : fallbacks.flatMap { $0.keys }
        var effects = Set<String>()
        if !keys.isEmpty { effects = try await host.keysOfEffects(among: keys) }
        let next: Next = isRefused && effects.isEmpty ? .restart : .resume
        var plan: [String: JSONValue] = ["next_try": .string(next.rawValue)]
        let standing = fallbacks.filter { !effects.isDisjoint(with: $0.keys) }
        if !standing.isEmpty { plan["standing"] = .array(standing.map { .array($0.path.map(JSONValue.string)) }) }
        return plan
    }

    /// Follows a recorded plan. Returns false if there is no next try.
    fileprivate mutating func advance(by plan: JSONValue?) -> Bool {
        let next = plan?["next_try"]?.string.flatMap(Next.init(rawValue:))
        self.skipsCompleted = next != nil
        if next == .restart { self.forget() }
        for path in plan?["standing"]?.array ?? [] {
            let node = (path.array ?? []).compactMap(\.string).reduce(self.node) { $0.part($1) }
            node.state.withLock { $0.isStanding = true }
        }
        return next != .stop
    }
}

extension RunContext {
    /// The error is recorded, because which of several concurrent branches fails first may differ in a replay.
    ///
    /// - Parameter mayResume: the caller may go back to `body`; see `FlowTry.keepCompleted`.
    package func catching<Value>(mayResume: Bool = false, _ body: () async throws -> Value) async throws
        -> Result<Value, AgentError>
    {
        do { return .success(try await body()) } catch let error as AgentError {
            let resumes = mayResume && self.host.supportsCurrentFormats
            return .failure(try await self.record(error) { resumes ? ["next_try": "resume"] : [:] })
        }
    }

    /// Without a policy, `body` has one try.
    ///
    /// - Parameter outer: the try of a `retry` around this one.
    package func retrying<Value>(
        _ retry: FlowNode.Retry?, within outer: FlowTry?, _ body: (FlowTry) async throws -> Value
    ) async throws -> Value {
        var current = outer ?? FlowTry(in: self)
        guard let retry else { return try await body(current) }
        for attempt in 0..<max(0, retry.attempts - 1) {
            do { return try await body(current) } catch let error as AgentError {
                let caught = try await self.record(error) { [current] in
                    retry.isFresh ? [:] : try await current.plan(after: error, on: self.host)
                }
                if retry.isFresh {
                    current.forget()
                } else if !current.advance(by: caught.details) {
                    // The original error knows its step.
                    throw error.code == caught.code ? error : AgentError(caught.code, caught.message, hint: caught.hint)
                }
                let pause = retry.delay * (retry.isExponential ? 1 << min(attempt, 20) : 1)
                try await self.sleep(for: caught.namedPause ?? pause)
            }
        }
        return try await body(current)
    }

    /// Every reader of a run sees its warnings, so this one has the error's code and not its message.
    package func warnOfFallback(for name: String?, after error: AgentError) async {
        let message =
            "\(name ?? "a part of the flow") has failed with \(error.code), and a fallback has taken its place"
        await self.host.warn(message, at: nil)
    }

    private func record(_ error: AgentError, adding details: () async throws -> [String: JSONValue]) async throws
        -> AgentError
    {
        let recorded: Recorded<AgentError> = try await self.step("recover", name: error.code) { _ in
            var caught = AgentError(error.code, String(error.message.prefix(4_096)), hint: error.hint)
            if let pause = error.namedPause { caught.name(pause: pause) }
            var members = try await details()
            members.merge(caught.details?.object?.dictionary ?? [:]) { $1 }
            if !members.isEmpty { caught.details = .object(members) }
            return caught
        }
        return recorded.value
    }
}
