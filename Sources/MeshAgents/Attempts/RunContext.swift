internal import FoundationEssentials
public import MeshAPI
internal import MeshCore
internal import MeshDocuments
public import MeshModels
internal import Synchronization

/// What an agent's function sees of its run, in one branch.
///
/// After a crash the function starts again from the top, and each step that was recorded returns its result at once. So
/// everything that touches the outside, the clock or chance must be a step.
public final class RunContext: Sendable {
    /// A step that has ended without an error.
    public struct Recorded<Value: Sendable>: Sendable {
        public var key: String
        public var value: Value
        /// What the step streamed.
        public var text: String
    }

    public let id: String
    public let agent: String
    public let session: String?
    public let input: JSONValue
    /// The request's `context`.
    public let variables: [String: JSONValue]

    let attempt: Attempt
    /// The start of the keys of this branch's steps.
    private let scope: String
    private let counts = Mutex<[String: Int]>([:])

    init(_ attempt: Attempt, scope: String = "", input: JSONValue? = nil, variables: [String: JSONValue]? = nil) {
        let history = attempt.state.withLock { $0.history }
        (self.id, self.agent, self.session) = (history.id, history.record.agent, history.record.session)
        (self.input, self.variables) = (input ?? history.input, variables ?? history.variables)
        self.attempt = attempt
        self.scope = scope
    }

    // MARK: Steps

    /// Executes `body` at least once, and records its result or its error once.
    ///
    /// - Parameters:
    ///   - key: replaces the key made of the branch, `kind` and a count.
    ///   - input: if a replay passes another value, the run stalls instead of using the recorded result.
    ///   - once: after a crash during `body`, the step fails with `outcome_unknown` instead of executing again.
    public func step<Value: Codable & Sendable>(
        _ kind: String, name: String? = nil, key: String? = nil, input: JSONValue? = nil, once: Bool = false,
        _ body: (RunStep) async throws -> Value
    ) async throws -> Recorded<Value> {
        let start = self.start(kind, name: name, key: key, input: input)
        return try Self.recorded(
            try await self.attempt.execute(start, mode: once ? .once : .plain) {
                JSONValue(encoding: try await body($0))
            })
    }

    /// Runs another agent as a child, and returns its output. The run parks if that takes long.
    ///
    /// - Parameter timeout: applies to the child if it is shorter than the child's own.
    public func call(
        _ agent: String, _ input: JSONValue, variables: [String: JSONValue] = [:], session: String? = nil,
        timeout: Duration? = nil, budget: Budget? = nil, key: String? = nil
    ) async throws -> JSONValue {
        var start = self.start("agent", name: agent, key: key, input: input)
        if self.attempt.state.withLock({ $0.hidesChildren }) { start.isHidden = true }
        let end = try await self.attempt.wait(start) {
            var request = try self.attempt.service.request(
                for: RunStart(agent: agent, input: input, variables: variables, session: session))
            request.parent = try self.parent(of: request, step: start.key)
            request.budget = budget
            request.timeout = [request.timeout, timeout?.timerMilliseconds].compactMap(\.self).min()
            return .child(request)
        }
        return try Self.recorded(end).value
    }

    /// Up to a year.
    public func sleep(for duration: Duration, key: String? = nil) async throws {
        let start = self.start("sleep", key: key)
        let end = try await self.attempt.wait(start) { .sleep(milliseconds: duration.timerMilliseconds) }
        _ = try Self.recorded(end) as Recorded<JSONValue>
    }

    /// Waits for a person's answer that matches `schema`. After `timeout` it throws `question_expired`.
    public func ask(_ prompt: String, schema: JSONValue = [:], timeout: Duration? = nil, key: String? = nil)
        async throws -> Answer
    {
        // The prompt has no digest: it may quote the time, or a release may reword it.
        let end = try await self.attempt.wait(self.start("question", key: key, input: schema)) {
            guard !self.attempt.service.settings.isEphemeral else {
                throw AgentError(
                    "not_durable", "an ephemeral run cannot wait for a person", hint: "make a durable call")
            }
            guard schema.depth <= AgentLimits.valueDepthMax,
                JSON.encode([.string(prompt), schema]).count <= AgentLimits.answerBytesMax
            else { throw AgentError("too_large", "a question has at most \(AgentLimits.answerBytesMax >> 10) KiB") }
            do { _ = try JSONSchema(schema) } catch {
                throw AgentError("invalid_argument", "the schema of the question is invalid: \(error)")
            }
            return .question(prompt: prompt, schema: schema, timeout: timeout?.timerMilliseconds)
        }
        return try Self.recorded(end).value
    }

    /// Milliseconds since 1970.
    public func now() async throws -> UInt64 { try await self.step("now") { _ in wallClock() }.value }

    /// From 0 up to 1.
    public func random() async throws -> Double {
        try await self.step("random") { _ in Double.random(in: 0..<1) }.value
    }

    public func uuid() async throws -> String {
        try await self.step("uuid") { _ in UUID().uuidString.lowercased() }.value
    }

    /// The caller's key for a model provider, if it has sent one. Use it inside a step, and never record it.
    func providerKey() async throws -> ProviderKey? {
        guard let marker = self.attempt.state.withLock({ $0.history.record.keyMarker }) else { return nil }
        return try await ProviderKeys.fetch(marker, in: self.attempt.actors.mesh)
    }

    // MARK: Branches

    /// Runs one branch for each element, concurrently. The first error cancels the other branches.
    public func all<Element: Sendable, Value: Sendable>(
        _ elements: [Element], _ body: @escaping @Sendable (Element, RunContext) async throws -> Value
    ) async throws -> [Value] {
        let results = await self.branches(elements, elements.map { _ in self.branch() }, body) {
            if case .failure = $0 { true } else { false }
        }
        .sorted { $0.index < $1.index }.map(\.result)
        // On a replay a canceled branch may end first, so the cause is looked for among all of them.
        for case .failure(let error) in results where !(error is CancellationError) { throw error }
        return try results.map { try $0.get() }
    }

    /// Returns or throws the outcome of the branch that ends first, and cancels the others. The winner is recorded.
    public func race<Element: Sendable, Value: Sendable>(
        _ elements: [Element], _ body: @escaping @Sendable (Element, RunContext) async throws -> Value
    ) async throws -> Value {
        let start = self.start("race")
        let contexts = elements.map { _ in self.branch() }
        if let winner = self.attempt.recordedEnd(of: start.key)?.result?.integer, elements.indices.contains(winner) {
            return try await body(elements[winner], contexts[winner])
        }
        let results = await self.branches(elements, contexts, body) { !$0.isCancellation }
        guard let first = results.first(where: { !$0.result.isCancellation }) else { throw CancellationError() }
        _ = try await self.attempt.execute(start) { _ in .integer(first.index) }
        return try first.result.get()
    }

    /// The outcomes of all branches, in the order in which they ended.
    private func branches<Element: Sendable, Value: Sendable>(
        _ elements: [Element], _ contexts: [RunContext],
        _ body: @escaping @Sendable (Element, RunContext) async throws -> Value,
        cancelsOthers: (Result<Value, any Error>) -> Bool
    ) async -> [(index: Int, result: Result<Value, any Error>)] {
        await withTaskGroup(of: (index: Int, result: Result<Value, any Error>).self) { group in
            for (index, (element, context)) in zip(elements, contexts).enumerated() {
                group.addTask {
                    do { return (index, .success(try await body(element, context))) } catch {
                        return (index, .failure(error))
                    }
                }
            }
            var results: [(index: Int, result: Result<Value, any Error>)] = []
            for await ended in group {
                results.append(ended)
                if cancelsOthers(ended.result) { group.cancelAll() }
            }
            return results
        }
    }

    // MARK: The session

    /// The messages of the session's last exchanges before this run. Empty without a session.
    public func conversation(lastExchanges count: Int) async throws -> [ChatMessage] {
        let open = self.attempt.state.withLock { $0.history.record.open }
        guard self.session != nil, let open, let path = open.gates.first?.actor else { return [] }
        // Not a step: these entries cannot change while the run holds the session. A canceled run still replays them.
        let (actors, range) = (self.attempt.actors, max(0, open.history - count)..<open.history)
        return try await Task { try await actors.conversation(at: path, range).messages }.value
    }

    /// Adds a message to the session's conversation, when the run has completed or was canceled.
    public func remember(_ message: ChatMessage) {
        self.attempt.state.withLock { $0.exchange.messages.append(message) }
    }

    // MARK: Keys

    private func count(_ name: String) -> Int {
        self.counts.withLock { counts in
            defer { counts[name, default: 0] += 1 }
            return counts[name] ?? 0
        }
    }

    /// The key that this branch's next step of a kind would get.
    func key(_ kind: String) -> String { self.start(kind).key }

    private func branch() -> RunContext {
        RunContext(self.attempt, scope: "\(self.scope)\(self.count(""))/", input: self.input, variables: self.variables)
    }

    private func start(_ kind: String, name: String? = nil, key: String? = nil, input: JSONValue? = nil) -> StepStart {
        StepStart(
            key: key ?? "\(self.scope)\(kind)#\(self.count(kind))", kind: kind, name: name,
            digest: input.map { String(digest(name ?? "", $0.json).prefix(12)) })
    }

    private func parent(of child: RunRequest, step: String) throws(AgentError) -> RunParent {
        let record = self.attempt.state.withLock { $0.history.record }
        let held = (record.parent?.gates ?? []) + (record.open?.gates ?? []).map(\.path)
        let depth = (record.parent?.depth ?? 0) + 1
        guard depth <= AgentLimits.callDepthMax else {
            throw AgentError("too_deep", "agents call agents more than \(AgentLimits.callDepthMax) levels deep")
        }
        if let gate = child.gates.first(where: { $0.capacity == 1 && held.contains($0.path) }) {
            throw AgentError(
                "deadlock", "the call of \(child.agent) would wait for \(gate.path), which one of its callers holds",
                hint: "give the child another session, or none")
        }
        let budgets = (record.parent?.budgets ?? []) + (record.open?.budget == nil ? [] : [self.id])
        return RunParent(
            run: self.id, agent: self.agent, step: step, depth: depth, gates: held,
            budgets: budgets.isEmpty ? nil : budgets)
    }

    /// The value always passes through JSON, so that the first execution sees what a replay will see.
    private static func recorded<Value: Decodable>(_ end: StepEnd) throws -> Recorded<Value> {
        if let error = end.error { throw error == .canceled ? CancellationError() : error }
        let result = end.result ?? .null
        let value = try result as? Value ?? JSON.decode(Value.self, from: JSON.encode(result))
        return Recorded(key: end.key, value: value, text: end.text ?? "")
    }
}

extension Result {
    fileprivate var isCancellation: Bool {
        if case .failure(let error) = self { error is CancellationError } else { false }
    }
}
