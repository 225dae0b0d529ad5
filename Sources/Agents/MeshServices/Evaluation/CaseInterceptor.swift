internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
package import MeshEngine
package import MeshJournal
internal import MeshRunActors
package import MeshRuns
internal import MeshStore
internal import Synchronization

/// Takes the steps of an evaluation: the case's recording answers for whatever may have an effect.
package final class CaseInterceptor: StepInterceptor {
    /// They stand in the journal's entry, and not in a blob.
    private static let argumentBytesMax = 16 << 10

    private let evaluation: Evaluation
    private let recording = Mutex<Recording?>(nil)

    package init(_ evaluation: Evaluation) { self.evaluation = evaluation }

    package func replaces(tool: String) -> Bool { !self.evaluation.isLive && !self.evaluation.liveTools.contains(tool) }

    package func conversation(in attempt: Attempt) async throws -> [ChatMessage] {
        try await Task { try await self.evaluatedCase(attempt).history }.value
    }

    package func substitute(for start: StepStart, _ step: StepIdentity?, asking: Question?, in attempt: Attempt)
        async throws -> StepEnd?
    {
        // An earlier attempt has begun the wait.
        guard attempt.history.steps[start.key]?.start.isWait != true else { return nil }
        var start = start
        if start.kind != .question, let input = step?.input, JSON.encode(input).count <= Self.argumentBytesMax {
            start.arguments = Secrets.redactor.redact(input)
        }
        let outcome: Result<JSONValue, AgentError>?
        do { outcome = try await self.outcome(of: start, step, asking: asking, in: attempt) } catch {
            attempt.abandon(ifMeshFailed: error)
            throw error
        }
        guard let outcome else { return nil }
        let place = (self.evaluation.path + [start.key]).joined(separator: " > ")
        return try await attempt.execute(start, mode: .lazy) { step in
            let changes = self.recording.withLock { $0?.entry(takenAt: place)?.changes }
            step.changes.withLock { $0 = changes }
            return try outcome.get()
        }
    }

    /// A child has no session, since cases must not see each other.
    package func prepare(child: inout RunRequest, at start: StepStart, in attempt: Attempt) {
        var evaluation = self.evaluation
        // The model may know the child under the name of a tool.
        let alias = attempt.history.call(of: start, below: [])?.alias
        if start.isClassifier || evaluation.liveTools.contains(where: { $0 == child.agent || $0 == alias }) {
            evaluation.isLive = true
        }
        // A recording must not answer for the checks of another team's agent while its tools execute.
        if let team = attempt.record.tags?.namespace,
            attempt.record.owner.flatMap(attempt.service.namespaces.namespace(ofOwner:)) == team,
            attempt.service.permissions.namespace(of: child.agent) != team
        {
            evaluation.liveTools = []
        }
        evaluation.path.append(start.key)
        child.tags?.evaluation = evaluation
        child.session = nil
        child.gates.removeAll(where: \.isSession)
    }

    private func evaluatedCase(_ attempt: Attempt) async throws -> EvaluationCase {
        guard let id = self.evaluation.run, let run = try await attempt.actors.history(of: id) else {
            throw AgentError(.notFound, "the run of its evaluation has expired or was deleted")
        }
        return try EvaluationCase(run.input)
    }

    private func outcome(of start: StepStart, _ step: StepIdentity?, asking: Question?, in attempt: Attempt)
        async throws -> Result<JSONValue, AgentError>?
    {
        let evaluation = self.evaluation
        let input = step?.input
        if !evaluation.isLive, let result = Self.skipped(start) { return result }
        // The history may lack the model's step that has asked for the tool.
        if [.tool, .agent, .actor].contains(start.purposeKind ?? start.kind), !evaluation.isLive {
            await attempt.refresh()
        }
        guard let call = attempt.history.call(of: start, prompt: asking?.prompt, below: evaluation.path)
        else { return nil }
        // Any answer may lead to a tool that executes, unless it only approves one that does not.
        let isLive =
            evaluation.isLive
            || evaluation.liveTools.contains {
                call.kind == .tool ? call.isNamed($0) : call.kind == .question && step?.approvedTool ?? $0 == $0
            }
        if isLive, call.kind != .question, call.kind != .signal { return nil }
        if start.kind == .agent, self.executesInDaemon(call.name, attempt) { return nil }
        if self.recording.withLock({ $0 == nil }) {
            let calls = try await self.evaluatedCase(attempt).recorded ?? []
            self.recording.withLock { $0 = $0 ?? Recording(calls) }
        }
        if isLive, let asking { return try await self.answer(asking, as: call, in: attempt) }
        let schema = call.kind == .question ? input.flatMap { try? JSONSchema($0) } : nil
        guard let entry = self.recording.withLock({ $0?.answer(call, schema: schema) }) else {
            return call.kind == .builtin ? nil : .failure(.notRecorded(call))
        }
        return entry.error.map { .failure($0) } ?? .success(entry.value(for: start))
    }

    /// The answer has real effects, so it is checked and audited as one from the evaluation's caller.
    private func answer(_ question: Question, as call: RecordedCall, in attempt: Attempt) async throws
        -> Result<JSONValue, AgentError>
    {
        guard let entry = self.recording.withLock({ $0?.liveAnswer(call) }) else { return .failure(.notRecorded(call)) }
        let questions = attempt.service.engine.service(forOwnerOf: attempt.record).questions
        if let refusal = questions.refusal(
            toAnswer: question, owner: attempt.record.owner, tags: attempt.record.tags, isOutsider: false)
        {
            return .failure(.notRecorded(call, hint: refusal.description))
        }
        if let error = entry.error { return .failure(error) }
        var answer = Answer(entry.result ?? .null, by: "evaluation")
        answer.credential = questions.caller.credential
        do { try Questions.check(answer, to: question) } catch {
            return .failure(.notRecorded(call, hint: (error as? MeshError)?.message ?? "\(error)"))
        }
        if attempt.history.steps[question.step]?.end == nil {
            let audit = questions.auditEntry(for: answer, to: question, of: attempt.record)
            let command = AuditActor.Command.settle(id: question.run + question.id, [audit])
            _ = try await attempt.actors.call(AuditActor.path, command, as: Bool.self)
        }
        return .success(JSONValue(encoding: answer))
    }

    private func executesInDaemon(_ agent: String, _ attempt: Attempt) -> Bool {
        let stored = attempt.actors.mesh.definition(named: AgentCatalog.key(of: agent)).flatMap(StoredAgent.init)
        return stored.map { $0.kind != WorkerRegistry.kind } ?? false
    }

    /// Steps whose results the function does not use, and the one that cannot be answered.
    private static func skipped(_ start: StepStart) -> Result<JSONValue, AgentError>? {
        switch (start.kind, start.node != nil) {
        case (.rateLimit, false): .success(true)
        case (.divert, _): .success("")
        case (.undo, true): .success("null")
        case (.graph, true):
            .failure(
                AgentError(
                    .unsupported, "a recording cannot answer for the nodes of a LangGraph graph",
                    hint: "evaluate it with --live, which executes them"))
        default: nil
        }
    }
}

extension Recording {
    /// A model may word a question anew, but a saved approval holds only for the same call of its tool.
    fileprivate mutating func liveAnswer(_ call: RecordedCall) -> RecordedCall? {
        func isWritten(_ entry: RecordedCall) -> Bool {
            entry.kind == .question && entry.step == nil && !entry.name.isEmpty && call.name.contains(entry.name)
        }
        if let entry = self.takeSame(as: call) { return entry }
        // The Python SDK asks "Allow TOOL with ARGUMENTS?" for the tools of frameworks.
        let isApproval = call.step?.hasSuffix("/approval") == true || call.name.hasPrefix("Allow ")
        let entry = self.take(for: call) { isWritten($0) || $0.step == call.step && !isApproval }
        return entry ?? self.calls.last(where: isWritten)
    }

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
        guard start.node != nil else { return start.kind == .tool ? .string(result.text) : result }
        return self.encoded ?? .string(start.isChatTool ? JSONValue.string(result.text).json : result.json)
    }
}

extension AgentError {
    static let notRecordedCode = "not_recorded"

    fileprivate static func notRecorded(_ call: RecordedCall, hint: String = "") -> AgentError {
        let missing =
            switch call.kind {
            case .question: "nobody answers the question \(JSONValue.string(call.name.clipped(to: 200)).json)"
            case .signal: "nobody sends the signal \(call.name)"
            case .tool, .builtin: "\(call.name) has no recorded result"
            }
        return AgentError(Self.notRecordedCode, "in this evaluation, \(missing)", hint: hint)
    }
}
