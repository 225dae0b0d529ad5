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
    private enum StepFrame: Sendable {
        case output(WorkerFrame.Output)
        case end(WorkerFrame.Outcome)
    }

    /// A step, a wait or the body, in a task of its own.
    private struct Open {
        /// Nil until it first suspends.
        var task: Task<Void, Never>?
        /// Only of a step that the worker executes.
        var frames: AsyncStream<StepFrame>.Continuation?
    }

    private struct State {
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
    private let contract: AgentContract
    private let state = Mutex(State())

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

    private var streamsValues: Bool { self.contract.chunkSchema.map { $0["type"] != "string" } ?? false }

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

    private func checkIsFree(_ key: String) throws {
        guard key == WorkerFrame.body || self.state.withLock({ $0.open[key] != nil }) else { return }
        throw AgentError(.invalidArgument, "its key is in use")
    }

    private func handle(_ frame: WorkerFrame) async throws {
        switch frame {
        case .output where self.attempt.isDryRun, .cancel where self.attempt.isDryRun: break
        case .drain: self.attempt.noteDrainOfWorker()
        case .stopped: self.endGrant()
        case .finish, .note: break
        case .output(let key, let output):
            let open = self.state.withLock { $0.open[key] }
            let frames = open == nil && key == WorkerFrame.body ? self.beginBody() : open?.frames
            frames?.yield(.output(output))
            if case .progress(let value) = output { self.attempt.note(progress: value) }
            self.attempt.noteActivity()
        case .end(let key, let outcome):
            if key == WorkerFrame.body { try self.checkIsFree(key) }
            self.note(clock: outcome.clock)
            self.state.withLock { $0.open[key] }?.frames?.yield(.end(outcome))
        case .busy: self.attempt.noteActivity()
        case .readID: self.attempt.noteReadOfID()
        case .again(let key):
            // A failure has ended the attempt, and is no fault of the worker.
            try? await self.attempt.beginTryInMemory(at: key)
        case .cancel(let key):
            await self.cancel(key)
            self.granting.withLock { $0.barriers += 1 }
        case .warn(let key, let message): await self.attempt.warn(message, at: key)
        case .described(let key, let description): self.attempt.note(description, of: key)
        case .skip(let key): self.attempt.skip(prefix: key)
        case .stall(let key, let reason):
            self.attempt.note(RunStall(at: key, String(reason.prefix(1_024))), stopping: key)
        case .step(let key, let step):
            try self.checkIsFree(key)
            if self.admits(key) { self.beginStep(step, key: key) }
        case .request(let key, let request):
            try self.checkIsFree(key)
            guard self.admits(key) || !request.isStep else { return }
            self.attempt.note(request.serves, at: key)
            // A cancel may come before the task has begun.
            if case .receive(let frame) = request { self.attempt.beginReceive(of: frame.name, at: key) }
            self.spawn(key, frames: nil, hasPosition: request.isStep) {
                // In a dry run, the time that the node takes to answer is no silence of the worker.
                let holds = self.attempt.isDryRun && !request.isStep
                if holds { self.attempt.hold() }
                defer { if holds { self.attempt.releaseHold() } }
                if case .ask = request { try await self.untilBodyHasBegun() }
                return try await self.answer(request, key: key)
            }
        }
    }

    /// While the run undoes its steps, nothing else that is new gets an answer.
    private func admits(_ key: String) -> Bool {
        guard self.state.withLock({ $0.undo != nil }) else { return true }
        self.attempt.noteActivity()
        guard key.hasPrefix(WorkerFrame.undoPrefix) else { return self.attempt.recordedEnd(of: key) != nil }
        self.attempt.beginUndo()
        self.state.withLock { $0.undo?.removeAll { WorkerFrame.undoPrefix + $0 == key } }
        return true
    }

    /// Code that does not fit the journal must not cancel a question or a child that fitting code waits for.
    private func cancel(_ key: String) async {
        let task = self.state.withLock { $0.open[key] }?.task
        let attempt = self.attempt
        let (start, isSafe, isReceive) = attempt.stepToCancel(at: key)
        guard task != nil || isReceive else { return }
        attempt.factSources.withLock { $0.noteCancel(of: key) }
        let cancel: @Sendable () async -> Void = {
            task?.cancel()
            // The signal is back in the queue before the function's next step.
            guard isReceive else { return }
            await task?.value
            await attempt.returnSignal(of: key)
        }
        guard let start, !isSafe else { return await cancel() }
        attempt.service.engine.tasks.spawn {
            guard let outcome = try? await attempt.awaitReplay(before: start) as RunStall?? else { return }
            if let stall = outcome { return attempt.note(stall) }
            if !attempt.isStalled { await cancel() }
        }
    }

    /// Readers stop at a question, so the journal must name the text that was streamed before it.
    private func untilBodyHasBegun() async throws {
        var backoff = PollBackoff(for: .seconds(2))
        while self.state.withLock({ $0.open[WorkerFrame.body] != nil && $0.body == nil }),
            let claim = try? await self.attempt.service.record(of: self.run.id)?.open?.claim,
            !claim.steps.contains(WorkerFrame.body), try await backoff.wait()
        {}
    }

    private func beginStep(_ frame: WorkerFrame.Step, key: String, end: WorkerFrame.Outcome? = nil) {
        let since = self.note(clock: frame.clock)
        var start = StepStart(frame, key: key, node: self.channel.node)
        self.attempt.note(frame.serves, at: key)
        if self.order != nil {
            start.work?.item = frame.item.map { String($0.prefix(16)) }
            self.state.withLock { state in
                state.turn += 1
                start.work?.turn = state.turn
            }
        }
        if let purpose = frame.purpose {
            start.work?.purpose = purpose.stored {
                self.contract.recordsSteps == false ? nil : Secrets.redactor.redact($0)
            }
        }
        if frame.parks == true { self.attempt.allowParking(inside: key) }
        let (frames, continuation) = AsyncStream.makeStream(of: StepFrame.self)
        if let end {
            self.note(clock: end.clock)
            continuation.yield(.end(end))
        }
        // A run can name an interrupted step with an undo only if the journal has its start.
        let isEager = frame.eager == true || frame.undo == true
        let asked: Attempt.StepMode = frame.once == true ? .once : isEager ? .plain : .lazy
        let mode = frame.begun == true ? .begun(since) : asked
        self.spawn(key, frames: continuation) { [start] in
            if let end = try await self.attempt.substitute(for: start) { return NodeFrame.Answer(end) }
            if start.kind == .undo { try await ChildUndo(self.attempt)?.undoChildren(before: start.of ?? key) }
            var outcome: StepEnd?
            defer { self.attempt.tries.withLock { $0.requests[key] = nil } }
            let end = try await self.attempt.execute(start, mode: mode) { step in
                self.order?.note(key, mayEnd: false)
                defer { self.order?.note(key, mayEnd: true) }
                if frame.begun != true {
                    var order = NodeFrame.Execute(
                        idempotencyKey: step.unreadKey, traceparent: StepActivity.current?.traceparent)
                    if self.wantsArguments { order.wantsInput = true }
                    order.requests = self.attempt.tries.withLock { $0.requests[key] }.map {
                        NodeFrame.Requests(run: $0.run, key: $0.key, failed: $0.failed ?? [])
                    }
                    try await self.send(.answer(key: key, .execute(order)))
                }
                let began = wallClock() - (frame.begun == true ? (ContinuousClock.now - since).wholeMilliseconds : 0)
                let end = try await self.follow(frames, of: step, values: start.values == true)
                // A worker without the feature `retries` does not say whether the step has read its key.
                if end.keyed == true || !self.channel.features.contains(WorkerFrame.retriesFeature) {
                    _ = step.idempotencyKey
                }
                if let failed = end.failedRequests, self.attempt.keepsAnswers {
                    let keys = failed.prefix(EarlierRequests.failedMax).map { $0.prefix(EarlierRequests.keyLength) }
                    self.attempt.tries.withLock { $0.failedRequests[key] = keys.map { String($0) } }
                }
                step.files.withLock { $0 = end.files }
                self.note(end, ofStepSince: began)
                outcome = StepEnd(key: key, error: end.error.map { AgentError(wrapping: self.error($0)) })
                try self.keepChanges(refusingSecretsIn: end, of: start, in: step, servesModel: frame.serves != nil)
                if let error = outcome?.error { throw error }
                if end.unpriced == true { try await self.attempt.refuseUnpriced(model: end.usage?.model) }
                return end.value ?? .null
            }
            guard let outcome, outcome.error == end.error else { return NodeFrame.Answer(end) }
            return .recorded
        }
    }

    private func note(_ end: WorkerFrame.Outcome, ofStepSince began: UInt64) {
        guard let activity = StepActivity.current else { return }
        if let input = end.input { activity.note(input: input) }
        for one in end.tries ?? [] {
            activity.noteFailedTry(
                self.error(one.error), started: began + UInt64(one.started), ended: began + UInt64(one.ended))
        }
        if let last = end.tries?.last { activity.noteLastTry(started: began + UInt64(last.next)) }
    }

    private func beginBody() -> AsyncStream<StepFrame>.Continuation {
        let values = self.streamsValues
        var work = StepStart.Work(node: self.channel.node)
        work.streamsValues = values
        let start = StepStart(key: WorkerFrame.body, kind: .body, action: .worker(work))
        let (frames, continuation) = AsyncStream.makeStream(of: StepFrame.self)
        let task = Task {
            let end = try? await self.attempt.execute(start, mode: .background) { step in
                _ = try await self.follow(frames, of: step, values: values)
                return .null
            }
            continuation.finish()
            self.state.withLock { $0.body = end }
        }
        self.state.withLock { $0.open[WorkerFrame.body] = Open(task: task, frames: continuation) }
        return continuation
    }

    private func endBody(usage: FrameUsage?) async {
        if self.state.withLock({ $0.open[WorkerFrame.body] }) == nil, usage?.usage ?? Usage() != Usage() {
            _ = self.beginBody()
        }
        guard let body = self.state.withLock({ $0.open[WorkerFrame.body] }) else { return }
        body.frames?.yield(.end(WorkerFrame.Outcome(usage: usage)))
        await withTaskCancellationHandler {
            await body.task?.value
        } onCancel: {
            body.task?.cancel()
        }
    }

    /// Passes a step's chunks and progress on, and returns its `end` frame.
    private func follow(_ frames: AsyncStream<StepFrame>, of step: RunStep, values: Bool) async throws
        -> WorkerFrame.Outcome
    {
        for await frame in frames {
            switch frame {
            case .output(.chunk(let data)): step.chunk(ChunkText.text(of: data, values: values))
            case .output(.progress(let data)): step.progress(data)
            case .output(.reset): step.reset()
            case .end(let frame):
                if let count = frame.usage { step.count(count.usage) }
                if let model = frame.usage?.model { StepActivity.current?.note(model: model) }
                return frame
            }
        }
        throw CancellationError()
    }

    /// Runs `answer` in a task, and sends the frame that it returns. The task starts before the next frame is read.
    private func spawn(
        _ key: String, frames: AsyncStream<StepFrame>.Continuation?, hasPosition: Bool = true,
        _ answer: @escaping @Sendable () async throws -> NodeFrame.Answer?
    ) {
        let wasRecorded = self.attempt.recordedEnd(of: key) != nil
        let order = hasPosition ? self.order : nil
        order?.note(key, mayEnd: true)
        self.state.withLock { $0.set(Open(frames: frames), at: key) }
        let task = Task.immediate {
            defer { order?.close(key) }
            var frame: NodeFrame.Answer?
            do { frame = try await answer() } catch {
                self.attempt.abandon(ifMeshFailed: error)
                guard !self.attempt.isClosed else { return }
                frame = NodeFrame.Answer(StepEnd(key: key, error: AgentError(wrapping: error)))
                if order != nil, frame != nil { await self.recordRefusal(error, of: key) }
            }
            if wasRecorded { frame = frame?.replayed ?? .canceled }
            if let order, !Task.isCancelled, !self.attempt.isDryRun {
                frame = (try? await order.announce(key, of: self.attempt)).map { frame ?? .canceled }
            }
            if self.attempt.isDryRun { self.attempt.noteActivity() }
            frames?.finish()
            self.state.withLock { $0.set(nil, at: key) }
            await self.updateSlot()
            if let frame, !Task.isCancelled { try? await self.send(.answer(key: key, frame), term: self.nextTerm()) }
        }
        self.state.withLock { $0.open[key]?.task = task }
    }

    /// Gives the slot back while the function waits and executes no step.
    private func updateSlot() async {
        let changed = self.state.withLock { state -> Bool? in
            // A step with an open step inside waits for that one, and so do those that are queued behind it. Otherwise
            // parents could hold every slot that their children need.
            let isWaiting =
                state.open.count > (state.open[WorkerFrame.body] == nil ? 0 : 1)
                && state.inner.count >= min(state.steps, AgentLimits.openStepsMax)
            return exchange(&state.isWaiting, with: isWaiting) == isWaiting ? nil : isWaiting
        }
        if let changed, !self.attempt.isDryRun { try? await self.channel.setWaiting(changed) }
    }

    /// An error that passes through from a child keeps the place where it arose.
    private func error(_ failure: FrameFailure) -> AgentError {
        let place: JSONObject = ["node": .string(self.channel.node), "worker": .string(self.channel.instance)]
        return AgentError(
            failure.code, failure.message, hint: failure.hint ?? "",
            details: .object(place.merging(failure.details?.object ?? [:]) { $1 }))
    }
}
