internal import MeshAPI
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

// Records the steps that the worker executes, and the body, which has the function's own chunks.
extension WorkerExecution {
    func beginStep(_ frame: WorkerFrame.Step, key: String, end: WorkerFrame.Outcome? = nil) {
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
                // The stall may have caused a timeout or a fallback, so the step executes again when the run goes on.
                // A `once` step then has an unknown outcome, which a person settles.
                if self.attempt.isHeldUpByStall(key) { try await self.attempt.suspend() }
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

    func beginBody() -> AsyncStream<StepFrame>.Continuation {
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

    func endBody(usage: FrameUsage?) async {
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

    /// Readers stop at a question, so the journal must name the text that was streamed before it.
    func untilBodyHasBegun() async throws {
        var backoff = PollBackoff(for: .seconds(2))
        while self.state.withLock({ $0.open[WorkerFrame.body] != nil && $0.body == nil }),
            let claim = try? await self.attempt.service.record(of: self.run.id)?.open?.claim,
            !claim.steps.contains(WorkerFrame.body), try await backoff.wait()
        {}
    }
}
