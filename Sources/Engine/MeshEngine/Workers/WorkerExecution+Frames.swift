internal import MeshAPI
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

// Acts on a worker's frames. Each step and each wait gets a task of its own.
extension WorkerExecution {
    func checkIsFree(_ key: String) throws {
        guard key == WorkerFrame.body || self.state.withLock({ $0.open[key] != nil }) else { return }
        throw AgentError(.invalidArgument, "its key is in use")
    }

    func handle(_ frame: WorkerFrame) async throws {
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
            if let stall = outcome { attempt.note(stall) }
            if attempt.isStalled { attempt.stopAwaiting(key) } else { await cancel() }
        }
    }

    /// Runs `answer` in a task, and sends the frame that it returns. The task starts before the next frame is read.
    func spawn(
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
    func updateSlot() async {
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
}
