internal import MeshAPI
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

/// One execution of a run's function in a worker. It takes the steps that the worker's frames ask for.
package final class WorkerExecution: Sendable {
    /// What the worker sends about a step that it executes.
    enum StepFrame: Sendable {
        case output(WorkerFrame.Output)
        case end(WorkerFrame.Outcome)
    }

    /// A step, a wait or the body, in a task of its own.
    struct Open {
        /// Nil until it first suspends.
        var task: Task<Void, Never>?
        /// Only of a step that the worker executes.
        var frames: AsyncStream<StepFrame>.Continuation?
    }

    struct State {
        var open: [String: Open] = [:]
        /// How many of them are steps that the worker executes, and the open keys inside those that have any.
        var steps = 0
        var inner: [String: Set<String>] = [:]
        var body: StepEnd?
        var isWaiting = false
        var turn = 0
        /// The keys of the steps that remain to be undone. Nil in an ordinary execution.
        var undo: [String]?
        /// The lines that were received behind the one at which `serve` has returned.
        var unread: ArraySlice<[UInt8]> = []

        mutating func set(_ entry: Open?, at key: String) {
            if (entry ?? self.open[key])?.frames != nil { self.steps += entry == nil ? -1 : 1 }
            (self.open[key], self.inner[key]) = (entry, nil)
            for outer in StepKey.outerKeys(of: key) where self.open[outer]?.frames != nil {
                if entry == nil { self.inner[outer]?.remove(key) } else { self.inner[outer, default: []].insert(key) }
                if self.inner[outer]?.isEmpty == true { self.inner[outer] = nil }
            }
        }
    }

    let run: RunContext
    let attempt: Attempt
    let channel: WorkerChannel
    let granting = Mutex(Granting())
    let chats = Mutex(WorkerChat.Table())
    let contract: AgentContract
    let state = Mutex(State())

    init(_ run: RunContext, of attempt: Attempt, contract: AgentContract, channel: WorkerChannel) {
        self.run = run
        self.attempt = attempt
        self.contract = contract
        self.channel = channel
        attempt.attach(channel)
        self.state.withLock { $0.turn = attempt.history.steps.values.compactMap(\.start.turn).max() ?? 0 }
    }

    private var isEphemeral: Bool { self.attempt.service.settings.isEphemeral }

    func output() async throws -> JSONValue {
        guard !self.attempt.isStopping else { throw CancellationError() }
        if self.contract.recordsSteps == false { self.attempt.stopRecording() }
        self.run.remember(ChatMessage(.user, self.run.input.text))
        var finish = try? await self.serve()
        if let outcome = finish, let stall = self.stall(at: outcome) {
            self.attempt.note(stall)
            self.attempt.noteReturn()
            try? await self.attempt.suspend()
            finish = nil
        }
        if finish == nil {
            // An execution that has lost its worker records nothing more, and the run is dispatched again.
            if !Task.isCancelled, !self.isEphemeral { self.attempt.abandon() }
            try? await self.send(.stop(self.attempt.isStopping ? .canceled : .suspended))
        }
        if let finish { await self.endBody(usage: finish.usage) }
        if self.attempt.mayHaveLateSteps {
            // The node has failed the run, and its worker should not use the rest of the term.
            if finish != nil { try? await self.channel.send(JSON.encode(NodeFrame.stop(.suspended))) }
            await self.takeLateSteps()
        }
        for task in self.cancelSteps() { await task.value }
        guard let finish else {
            await self.awaitEndOfCode()
            try Task.checkCancellation()
            var error = AgentError(.agentDied, "the worker \(self.channel.instance) disconnected during the call")
            error.details = [
                "reason": "disconnect", "instance_id": .string(self.channel.instance),
                "detected_at": .string(wallTime(wallClock())),
            ]
            throw error
        }
        if let failure = finish.error {
            throw self.error(failure).thrown(by: finish.step?.clipped(to: WorkerFrame.keyBytesMax))
        }
        let body = self.state.withLock { $0.body }
        if let error = body?.error { throw error }
        guard self.state.withLock({ $0.undo == nil }) else { throw CancellationError() }
        try await LentWorkspace(of: self.attempt)?.check(finish, ofWorkerWith: self.channel.features)
        try await SecretLosses(by: finish.files ?? [:], in: self.attempt).refuse()
        if let next = finish.next { try self.attempt.continueAsNew(with: next.input ?? .null, note: next.exact) }
        let streamed = self.contract.streaming ? ChunkText.output(body?.text ?? "", values: self.streamsValues) : .null
        let output = finish.next == nil ? finish.output ?? streamed : .null
        let files = try await self.attempt.prepareFiles(self.attempt.interceptor == nil ? finish.files ?? [:] : [:])
        self.attempt.keep(files)
        if finish.next == nil, let note = finish.exact { self.attempt.keep(note, of: output) }
        if finish.next == nil { self.run.remember(ChatMessage(.assistant, output.text)) }
        return output
    }

    /// Takes the steps that the worker has begun or ended before it saw the `stop`, so that an undo knows of them.
    private func takeLateSteps() async {
        for line in await self.state.withLock({ $0.unread }) + self.lastLines() {
            guard case .frame(let frame) = try? WorkerLine(line) else { continue }
            switch frame {
            case .step(let key, let step) where step.begun == true:
                if (try? self.checkIsFree(key)) != nil { self.beginStep(step, key: key) }
            case .end, .stopped: try? await self.handle(frame)
            case .output(let key, _) where key != WorkerFrame.body: try? await self.handle(frame)
            case .finish: self.endGrant()
            // A replay needs them to reach the steps.
            case .note(let events): _ = await self.attempt.record(notes: events)
            default: break
            }
        }
    }

    @discardableResult
    func cancelSteps() -> [Task<Void, Never>] {
        let tasks = self.state.withLock { $0.open.values.compactMap(\.task) }
        for task in tasks { task.cancel() }
        return tasks
    }

    /// Why the run must not end as the worker says.
    func stall(at outcome: WorkerFrame.Outcome) -> RunStall? {
        if let undo = self.state.withLock({ $0.undo }) { return undo.isEmpty ? nil : .beforeUndo }
        guard !self.isEphemeral else { return nil }
        return self.attempt.stall(atEnd: outcome)
    }

    /// A worker that cannot be reached ends the attempt, so that no step records this as its error.
    func send(_ frame: NodeFrame, term: StepGrant.Term? = nil) async throws {
        let bytes = JSON.encode(frame)
        do { try await self.channel.send(term?.added(to: bytes) ?? bytes) } catch {
            if !Task.isCancelled, !self.isEphemeral { self.attempt.abandon() }
            throw error
        }
    }

    var wantsArguments: Bool {
        self.attempt.service.settings.recordsArguments && self.contract.recordsSteps != false
    }

    var streamsValues: Bool { self.contract.chunkSchema.map { $0["type"] != "string" } ?? false }

    /// Returns the `finish` frame, or nil if the worker has gone.
    func serve() async throws -> WorkerFrame.Outcome? {
        try await self.stallIfWorkerLacksFeature()
        var start = NodeFrame.Run(self.run, attempt: self.attempt.number)
        let notes = self.beginOrder(in: &start)
        self.attempt.beginReplay(for: self.channel.versions[self.run.agent]) { history, isChanged in
            start.describe(history.record, isChanged: isChanged)
            start.undo = history.undoKeys
            start.retries = history.record.lineage?.hasTable
            start.traceparent = history.record.trace?.traceparent()
            start.run = history.record.undoneRun ?? start.run
            if self.channel.hasDiagnostics || self.channel.isOrdered { start.earlier = history.record.lineage?.earlier }
            return start.undo != nil
        }
        start.conversation = true
        start.diagnostics = self.channel.hasDiagnostics ? true : nil
        start.derivesKeys = true
        if self.channel.features.contains(WorkerFrame.keptAnswersFeature),
            self.isEphemeral || self.attempt.service.engine.mesh.supports(.currentFormats)
        {
            start.keepsAnswers = true
            self.attempt.tries.withLock { $0.isOn = true }
        }
        start.ephemeral = self.isEphemeral
        start.files = self.attempt.frameFiles
        self.state.withLock { [undo = start.undo] in $0.undo = undo }
        start.grant = self.makeGrant()
        // Nobody would read of a step that began under a later term.
        defer { self.granting.withLock { $0.grant = nil } }
        if self.attempt.service.engine.directCall(of: self.run.id) == nil {
            try await self.send(.run(start), term: self.nextTerm())
        }
        for note in notes { try await self.send(.note(note.events)) }
        while case let lines = try await self.channel.incoming.receive(), !lines.isEmpty {
            // A short step's `end` is often the next line. Its task starts with that, and so need not suspend.
            var begun: (key: String, step: WorkerFrame.Step)?
            var unread = lines[...]
            defer { self.state.withLock { [unread] in $0.unread = unread } }
            while let line = unread.popFirst() {
                do {
                    let parsed = try WorkerLine(line)
                    self.noteHint(of: parsed, in: line)
                    if let (key, step) = begun.take() {
                        if case .frame(.end(key, let outcome)) = parsed {
                            self.beginStep(step, key: key, end: outcome)
                            continue
                        }
                        self.beginStep(step, key: key)
                    }
                    switch parsed {
                    case .frame(.step(let key, let step)) where step.begun == true:
                        try self.checkIsFree(key)
                        try self.checkGrant(covers: step)
                        begun = (key, step)
                    case .frame(.finish(let outcome)):
                        self.endGrant()
                        return outcome
                    case .fatal(let outcome): return outcome
                    case .frame(.note(let events)):
                        guard await self.attempt.record(notes: events) else { return nil }
                        self.granting.withLock { $0.barriers += 1 }
                    case .frame(let frame): try await self.handle(frame)
                    case .refused(let key, let error):
                        try self.checkIsFree(key)
                        self.spawn(key, frames: nil) { throw error }
                    case .dropped: break
                    }
                } catch let error as DecodingError where Self.isAboutValue(error) {
                    if let begun { self.beginStep(begun.step, key: begun.key) }
                    // A rejected worker exits, and the run would go on to end the next one.
                    let failure = AgentError(
                        .invalidOutput, "the function produced a value that the node cannot read",
                        hint: "a number may be too large; send it as a string")
                    return WorkerFrame.Outcome(error: failure)
                } catch {
                    let start = String(decoding: line.prefix(100), as: UTF8.self)
                    await self.channel.reject(because: "invalid frame: \(describe(decodingError: error)): \(start)")
                    return nil
                }
            }
            if let begun { self.beginStep(begun.step, key: begun.key) }
            await self.updateSlot()
        }
        return nil
    }

    /// Whether the function's data is at fault, and not the worker.
    private static func isAboutValue(_ error: DecodingError) -> Bool {
        switch error {
        case .dataCorrupted: return true
        case .typeMismatch(_, let context):
            let field: String = context.codingPath.first?.stringValue ?? ""
            return ["output", "value", "data", "input", "schema"].contains(field)
        default: return false
        }
    }

    /// An error that passes through from a child keeps the place where it arose.
    func error(_ failure: FrameFailure) -> AgentError {
        let place: JSONObject = ["node": .string(self.channel.node), "worker": .string(self.channel.instance)]
        return AgentError(
            failure.code, failure.message, hint: failure.hint ?? "",
            details: .object(place.merging(failure.details?.object ?? [:]) { $1 }))
    }
}
