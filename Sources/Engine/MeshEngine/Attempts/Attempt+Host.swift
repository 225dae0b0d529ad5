package import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshJournal
internal import MeshRunActors
package import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

// What a `RunContext` does in the daemon.
extension Attempt: RunHost {
    private static let divertedBytesMax = 256 << 10

    package var node: (any NodeRun)? { self }
    package var isOver: Bool { self.isStopping || self.isClosed }

    package func step<Value: Codable & Sendable>(
        _ step: StepIdentity, once: Bool, _ body: (RunStep) async throws -> Value
    )
        async throws -> RunContext.Recorded<Value>
    {
        try Self.recorded(try await self.take(step, once: once) { StepResult(try await body($0)) })
    }

    /// The end of a step of the run's function.
    func take<Value: Encodable>(_ step: StepIdentity, once: Bool, _ body: (RunStep) async throws -> StepResult<Value>)
        async throws -> StepEnd
    {
        if let end = try await self.substitute(for: StepStart(step), step) { return end }
        return try await self.executeChanging(StepStart(step), mode: once ? .once : .plain) {
            if let input = step.input { StepActivity.current?.note(input: input) }
            return try await body($0).map { JSONValue(encoding: $0) }
        }
    }

    package func addBranches(_ count: Int) { self.change { $0.waits.addBranches(count) } }

    package func call(_ child: ChildCall, as step: StepIdentity) async throws -> JSONValue {
        var start = self.state.withLock { StepStart(step, in: $0.history) }
        if self.children.withLock({ $0.areHidden }) { start.childCall?.isHidden = true }
        if let end = try await self.substitute(for: start, step) { return try Self.recorded(end).value }
        // A retry must find a child that an SDK without notes has started.
        let plain = InputNote.variables(child.variables, with: .none)
        let context: JSONValue = [child.session.map(JSONValue.string) ?? .null, .object(plain)]
        let item = child.session == nil && plain.isEmpty ? nil : self.item(for: context)
        let end = try await self.placeAndWait(start, item: item, earlierTries: child.earlierTries) { start in
            let version = InheritedVersion(
                of: child.agent, from: self.record.release == nil ? self.worker : nil,
                in: self.service.engine)
            let variables = self.service.engine.readsNotes(child.agent) ? child.variables : plain
            var call = RunStart(agent: child.agent, input: child.input, variables: variables, session: child.session)
            call.acceptsPartial = child.isForModel
            var request = try self.ownersService.request(for: call, checksInput: version?.hasOwnContract != true)
            guard !self.service.namesTicket(session: request.session, of: child.agent) else {
                throw MeshError(
                    .invalidArgument, "the session of the child \(child.agent) has the name of a ticket's session",
                    hint: "give the child another session, or none")
            }
            try version?.apply(to: &request, in: self.service.engine)
            request.inherit(self.record.tags)
            if self.record.rows != nil { request.keepBase(of: self.record) }
            request.addUninvitedNames(below: self.history)
            request.noteCaller(self.record)
            // A batch hides its rows from its events only.
            if start.isHidden == true, self.record.rows == nil { request.conceal(below: self.agent) }
            if ChildCall.failsFast { request.failFast() }
            self.interceptor?.prepare(child: &request, at: start, in: self)
            request.parent = try self.parent(of: request, step: start.key)
            try Workspace.share(with: &request, of: self, at: start.key)
            request.budget = child.budget
            if self.service.engine.agent(child.agent)?.retention.runs == nil {
                request.retention = max(request.retention, self.record.retention)
            }
            request.limitRetentionIfUnstored()
            if self.record.undo != nil { request.undo = .onFailure }
            request.lineage = self.record.lineage(ofChildAt: start, in: self.id)
            request.attachments = self.attachments(forChildWith: child.input)
            request.applyTimeout(of: child, by: self.record)
            return .child(request)
        }
        if end.isTruncated == true {
            self.children.withLock { $0.noteTruncation(at: step.key) }
            // A model is told with the result. Others get such an answer only if the child's definition allows it.
            if self.calls.withLock({ $0.link(of: start) == nil }), self.record.rows == nil {
                await self.warn("the answer of the child \(child.agent) was cut off at its token limit", at: step.key)
            }
        }
        if let note = end.exact, self.worker != nil { self.children.withLock { $0.keep(note.value, at: step.key) } }
        let explained = self.explaining(end, of: start)
        try await self.enforceBudgets(afterChild: end)
        return try Self.recorded(explained).value
    }

    package func sleep(for duration: Duration, as step: StepIdentity) async throws {
        if try await self.substitute(for: StepStart(step)) != nil { return }
        let end = try await self.placeAndWait(StepStart(step)) { _ in .sleep(milliseconds: duration.timerMilliseconds) }
        _ = try Self.recorded(end) as RunContext.Recorded<JSONValue>
    }

    package func ask(
        _ prompt: String, schema: JSONValue, timeout: Duration?, approvers: Approvers?, as step: StepIdentity
    )
        async throws -> Answer
    {
        self.notePossibleEffect()
        let approvers = approvers == Approvers() ? nil : approvers
        let prompt = Secrets.redactor.redact(prompt)
        var question = Question(
            id: Question.id(at: step.key, of: self.id), prompt: prompt, schema: schema, run: self.id,
            agent: self.agent, step: step.key, deadline: nil)
        question.approvers = approvers?.names
        question.excludesOwner = approvers?.excludesOwner
        question.isForEndUser = approvers?.endUser
        if let end = try await self.substitute(for: StepStart(step), step, asking: question) {
            return try Self.recorded(end).value
        }
        let item = self.item(for: [
            .string(prompt), JSONValue(encoding: question.approvers ?? []), .bool(question.excludesOwner == true),
        ])
        let end = try await self.placeAndWait(StepStart(step, in: self.history), prompt: prompt, item: item) { _ in
            guard !self.service.settings.isEphemeral else {
                throw AgentError(
                    .notDurable, "an ephemeral run cannot wait for a person", hint: "make a durable call")
            }
            guard schema.depth <= AgentLimits.valueDepthMax,
                JSON.encode([.string(prompt), schema]).count <= AgentLimits.answerBytesMax
            else { throw AgentError(.tooLarge, "a question has at most \(AgentLimits.answerBytesMax >> 10) KiB") }
            do { _ = try JSONSchema(Question.enforced(of: schema)) } catch {
                throw AgentError(.invalidArgument, "the schema of the question is invalid: \(error)")
            }
            if let problem = approvers?.problem { throw AgentError(.invalidArgument, "approvers \(problem)") }
            return .question(prompt: prompt, schema: schema, timeout: timeout?.timerMilliseconds, approvers: approvers)
        }
        return try Self.recorded(end).value
    }

    package func receive(_ name: String, timeout: Duration?, as step: StepIdentity) async throws -> JSONValue {
        self.beginReceive(of: name, at: step.key)
        do { return try Self.recorded(try await self.signal(name, timeout: timeout, as: step)).value } catch {
            // The signal may have come just before the cancel.
            if Task.isCancelled, !self.isOver { await Task { await self.returnSignal(of: step.key) }.value }
            throw error
        }
    }

    func beginReceive(of name: String, at key: String) {
        self.state.withLock { $0.waits.beginReceive(of: name, at: key) }
    }

    /// A replay gets all recorded outcomes at once, so only the journal knows which came first.
    package func earliest(of scopes: [String]) async -> Int {
        let history = await self.currentHistory()
        let lasts = scopes.map { scope in
            (history.endedKeys.lastIndex { $0.hasPrefix(scope) } ?? -1, scope.count, scope)
        }
        return lasts.indices.min { lasts[$0] < lasts[$1] } ?? 0
    }

    package func returnSignals(below scopes: [String]) async {
        var keys = self.state.withLock { $0.waits.receives.keys.filter { scopes.contains(where: $0.hasPrefix) } }
        if keys.count > 1 {
            let steps = await self.currentHistory().steps
            // The oldest signal is given back first, since a receiver may be waiting.
            keys.sort { steps[$0]?.position ?? 0 > steps[$1]?.position ?? 0 }
            keys.reverse()
        }
        for key in keys { await Task { await self.returnSignal(of: key) }.value }
    }

    /// Also in a canceled task.
    private func currentHistory() async -> RunHistory {
        if await !Task(operation: { await self.refresh() }).value { self.abandon() }
        return self.history
    }

    package func returnSignal(of key: String) async {
        guard let name = self.state.withLock({ $0.waits.endReceive(at: key) }) else { return }
        if self.history.steps[key]?.end == nil { await self.refresh() }
        guard let end = self.recordedEnd(of: key), end.error == nil else { return }
        var signal = RunSignal(name: name, input: end.result ?? RawJSON.null)
        signal.position = self.history.steps[key]?.position
        try? await self.commit(.returnSignal(attempt: self.number, key: key, signal))
    }

    private func signal(_ name: String, timeout: Duration?, as step: StepIdentity) async throws -> StepEnd {
        if let end = try await self.substitute(for: StepStart(step)) { return end }
        return try await self.placeAndWait(StepStart(step)) { _ in
            guard !self.service.settings.isEphemeral else {
                throw AgentError(.notDurable, "an ephemeral run cannot wait for a signal", hint: "make a durable call")
            }
            try RunSignal.check(name: name)
            return .signal(name: name, timeout: timeout?.timerMilliseconds)
        }
    }

    /// Makes the run's completion start another with this input.
    func continueAsNew(with input: JSONValue, note: JSONValue?) throws {
        guard !self.service.settings.isEphemeral else {
            throw AgentError(.notDurable, "an ephemeral run cannot continue as a new run", hint: "make a durable call")
        }
        let record = self.record
        let variables = InputNote.variables(self.variables, with: note)
        let start = RunStart(agent: self.agent, input: input, variables: variables, session: self.session)
        // The contract may be that of other code by now. If the input does not fit that code, the new run keeps this
        // run's version, and stalls if that has no worker.
        let fits = (try? self.service.check(start)) != nil
        let owner = fits ? self.service.engine.service(forOwnerOf: record) : self.ownersService
        var next = try owner.request(for: start, checksInput: false)
        next.inherit(record.tags)
        next.tags?.acceptsPartial = record.tags?.acceptsPartial
        next.limitRetentionIfUnstored()
        next.keepBase(of: record)
        if record.parent?.sharesWorkspace == true { next.workspace = record.workspace }
        if !fits { next.code = record.open?.claim?.code ?? record.code }
        self.state.withLock { [next] in $0.results.continueRun(as: next) }
    }

    package func recordedResult(of key: String) async throws -> JSONValue? {
        guard let end = self.recordedEnd(of: key) else { return nil }
        self.reach(key, withInner: false)
        return try await self.values.whole(end).result?.value
    }

    /// The run has this run's agent name, and `flow` as its definition.
    package func detach(_ flow: FlowNode, _ input: JSONValue, variables: [String: JSONValue], id: String) async throws
        -> String
    {
        let value = JSONValue.array([input, .object(variables)])
        try value.checkSize(as: "the input of divert_to")
        // The request travels in one message, and not as a blob.
        guard JSON.encode(value).count <= Self.divertedBytesMax else {
            throw AgentError(.tooLarge, "the input of divert_to has at most 256 KiB, with the context")
        }
        var request = RunRequest(
            agent: self.agent, input: input, variables: variables,
            definition: StoredAgent(kind: FlowNode.definitionKind, spec: flow.document(named: self.agent).json),
            retention: .milliseconds(self.record.retention))
        request.owner = self.record.owner
        request.tokensPerDay = self.record.tokensPerDay
        request.isDetached = true
        request.definition.release = self.record.release?.whole
        request.tags = self.record.tags
        request.noteCaller(self.record)
        request.identify(as: id)
        _ = try await self.actors.call(SystemPath.run(id), RunActor.Command.start(request), as: Ignored.self)
        return id
    }

    func parent(of child: RunRequest, step: String) throws(AgentError) -> RunParent {
        let record = self.state.withLock { $0.history.record }
        let held = (record.parent?.gates ?? []) + (record.open?.gates.all ?? []).filter { $0.rate == nil }.map(\.path)
        let depth = (record.parent?.depth ?? 0) + 1
        guard depth <= AgentLimits.callDepthMax else {
            throw AgentError(.tooDeep, "agents call agents more than \(AgentLimits.callDepthMax) levels deep")
        }
        // Cycles that pass through other trees of runs are found later, by `WaitGraph`.
        let gates = child.gates.map { $0.keyed(tags: child.tags, session: child.session, owner: child.owner) }
        for gate in gates where held.count(where: { $0 == gate.path }) >= gate.capacity {
            let holders = gate.capacity == 1 ? "one of its callers holds" : "\(gate.capacity) of its callers hold"
            throw AgentError(
                .deadlock, "the call of \(child.agent) by \(self.agent) would wait for \(gate.path), which \(holders)",
                hint: gate.isSession ? "give the child another session, or none" : "raise its max_concurrency")
        }
        let budgets = (record.parent?.budgets ?? []) + (record.open?.costs.budget == nil ? [] : [self.id])
        var parent = RunParent(
            run: self.id, agent: self.agent, step: step, depth: depth, gates: held,
            budgets: budgets.isEmpty ? nil : budgets)
        parent.descend(from: record.parent, budget: record.open?.costs.budget)
        if record.undo != nil { parent.undoesChildren = true }
        return parent
    }

    /// The value always passes through JSON, so that the first execution sees what a replay will see.
    static func recorded<Value: Decodable & Sendable>(_ end: StepEnd) throws -> RunContext.Recorded<Value> {
        if let error = end.error { throw error == .canceled ? CancellationError() : error.thrown(by: end.key) }
        let value = try JSON.decode(Value.self, from: (end.result ?? RawJSON.null).bytes)
        return RunContext.Recorded(key: end.key, value: value, text: end.text ?? "")
    }
}
