internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import Synchronization

// How an attempt takes the steps of an evaluation: the case's recording answers for whatever may have an effect.
extension Attempt {
    /// They stand in the journal's entry, and not in a blob.
    private static let argumentBytesMax = 16 << 10

    var evaluation: Evaluation? { self.state.withLock { $0.history.record.tags?.evaluation } }

    /// The agent that a case evaluates takes the case's run for its caller.
    var isEvaluated: Bool { self.evaluation?.run.map { $0 == self.record.parent?.run } ?? false }

    /// The end of a step that must not execute, once it is recorded. Nil if the step executes as usual.
    ///
    /// - Parameter input: the arguments of a tool or a child, or the schema of a question.
    func standIn(for start: StepStart, input: JSONValue? = nil, prompt: String? = nil) async throws -> StepEnd? {
        guard let evaluation = self.evaluation else { return nil }
        // An earlier attempt has begun the wait.
        guard self.state.withLock({ $0.history.steps[start.key]?.start.isWait != true }) else { return nil }
        var start = start
        if start.kind != "question", let input, JSON.encode(input).count <= Self.argumentBytesMax {
            start.arguments = Secrets.redactor.redact(input)
        }
        let outcome: Result<JSONValue, AgentError>?
        do { outcome = try await self.outcome(of: start, input: input, prompt: prompt, in: evaluation) } catch {
            self.abandon(ifMeshFailed: error)
            throw error
        }
        guard let outcome else { return nil }
        return try await self.execute(start, mode: .lazy) { _ in try outcome.get() }
    }

    /// A child has no session, since cases must not see each other.
    func passEvaluation(to child: inout RunRequest, at start: StepStart) {
        guard var evaluation = self.evaluation else { return }
        // The model may know the child under the name of a tool.
        let alias = self.state.withLock { $0.history.call(of: start, below: [])?.alias }
        if start.isClassifier || evaluation.liveTools.contains(where: { $0 == child.agent || $0 == alias }) {
            evaluation.isLive = true
        }
        evaluation.path.append(start.key)
        child.tags?.evaluation = evaluation
        child.session = nil
        child.gates.removeAll(where: \.isSession)
    }

    /// The conversation before the input, if this run is the one that a case evaluates.
    func caseHistory(lastExchanges count: Int) async throws -> RawJSON? {
        guard self.isEvaluated else { return nil }
        let filtered = self.state.withLock { $0.filteredHistory }
        let given = filtered == nil ? try await Task { try await self.evaluatedCase().history }.value : []
        let messages = filtered ?? given
        let starts = messages.indices.filter { messages[$0].role == .user }
        return RawJSON(encoding: Array(messages[(starts.suffix(count).first ?? messages.endIndex)...]))
    }

    private func evaluatedCase() async throws -> EvaluationCase {
        guard let id = self.evaluation?.run, let run = try await self.actors.history(of: id) else {
            throw AgentError(.notFound, "the run of its evaluation has expired or was deleted")
        }
        return try EvaluationCase(run.input)
    }

    private func outcome(of start: StepStart, input: JSONValue?, prompt: String?, in evaluation: Evaluation)
        async throws -> Result<JSONValue, AgentError>?
    {
        if !evaluation.isLive, let result = Self.skipped(start) { return result }
        // The history may lack the model's step that has asked for the tool.
        if ["tool", "agent"].contains(start.kind) || start.isPydanticTool, !evaluation.isLive { await self.refresh() }
        guard let call = self.state.withLock({ $0.history.call(of: start, prompt: prompt, below: evaluation.path) })
        else { return nil }
        // Nobody approves a tool that would execute.
        let isLive =
            evaluation.isLive
            || evaluation.liveTools.contains {
                call.kind == .tool ? call.isNamed($0) : prompt?.hasPrefix("Approve the call of \($0) with ") == true
            }
        if isLive { return [.question, .signal].contains(call.kind) ? .failure(.notRecorded(call)) : nil }
        if start.kind == "agent", self.executesInDaemon(call.name) { return nil }
        if self.state.withLock({ $0.recording == nil }) {
            let calls = try await self.evaluatedCase().recorded ?? []
            self.state.withLock { $0.recording = $0.recording ?? Recording(calls) }
        }
        let schema = call.kind == .question ? input.flatMap { try? JSONSchema($0) } : nil
        guard let entry = self.state.withLock({ $0.recording?.answer(call, schema: schema) }) else {
            return call.kind == .builtin ? nil : .failure(.notRecorded(call))
        }
        return entry.error.map { .failure($0) } ?? .success(entry.value(for: start))
    }

    private func executesInDaemon(_ agent: String) -> Bool {
        let stored = self.actors.mesh.definition(named: AgentCatalog.key(of: agent)).flatMap(StoredAgent.init)
        return stored.map { $0.kind != WorkerRegistry.kind } ?? false
    }

    /// Steps whose results the function does not use, and the one that cannot be answered.
    private static func skipped(_ start: StepStart) -> Result<JSONValue, AgentError>? {
        switch (start.kind, start.node != nil) {
        case ("rate_limit", false): .success(true)
        case ("divert", _): .success("")
        case ("undo", true): .success("null")
        case ("graph", true):
            .failure(
                AgentError(
                    .unsupported, "a recording cannot answer for the nodes of a LangGraph graph",
                    hint: "evaluate it with --live, which executes them"))
        default: nil
        }
    }
}

extension Recording {
    /// A tool with other arguments still gets a result, so that the run shows what else has changed.
    fileprivate mutating func answer(_ call: RecordedCall, schema: JSONSchema?) -> RecordedCall? {
        // Another sleep may be the deadline of a race.
        if call.kind == .builtin, call.name == "sleep" {
            return self.take(for: call) { $0.name == call.name && $0.step ?? call.step == call.step }
        }
        if let entry = self.takeSame(as: call) { return entry }
        switch call.kind {
        case .tool: return self.repeated(by: call) ?? self.take(for: call) { call.isNamed($0.name) }
        case .question:
            let entry = self.take(for: call) { schema?.violations(in: $0.result ?? .null).isEmpty ?? true }
            let isApproval = schema?.json["type"] == "boolean"
            return entry ?? (isApproval ? RecordedCall(kind: .question, name: call.name, result: true) : nil)
        case .signal, .builtin: return nil
        }
    }
}

extension RecordedCall {
    /// The result in the form that the step has in a journal.
    fileprivate func value(for start: StepStart) -> JSONValue {
        let result = self.result ?? .null
        if self.kind == .question { return JSONValue(encoding: Answer(result, by: "evaluation")) }
        guard start.node != nil else { return start.kind == "tool" ? .string(result.text) : result }
        return self.encoded ?? .string(start.isChatTool ? JSONValue.string(result.text).json : result.json)
    }
}

extension AgentError {
    static let notRecordedCode = "not_recorded"

    fileprivate static func notRecorded(_ call: RecordedCall) -> AgentError {
        let missing =
            switch call.kind {
            case .question: "nobody answers the question \(JSONValue.string(call.name.clipped(to: 200)).json)"
            case .signal: "nobody sends the signal \(call.name)"
            case .tool, .builtin: "\(call.name) has no recorded result"
            }
        return AgentError(Self.notRecordedCode, "in this evaluation, \(missing)")
    }
}

extension RunContext {
    /// Whether a case's recording answers for the tool, in a single step.
    package func replays(tool: String) -> Bool {
        (self.host as? Attempt)?.evaluation.map { !$0.isLive && !$0.liveTools.contains(tool) } ?? false
    }
}
