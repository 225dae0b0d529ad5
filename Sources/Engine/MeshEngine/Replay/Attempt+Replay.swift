internal import Logging
internal import MeshAPI
internal import MeshJournal
internal import MeshRunActors
internal import MeshRuns
internal import MeshStore
internal import Synchronization

// How an attempt compares its function with the journal.
extension Attempt {
    /// What the journal has under the step's key. Does not return if the code has diverged from the journal.
    func knownStep(_ start: StepStart, prompt: String? = nil) async throws -> RunHistory.Step? {
        var replaced: OutcomeOrder?
        var isRepeated = false
        var warning: String?
        let (known, stall, isReplaying) = self.state.withLock { state -> (RunHistory.Step?, RunStall?, Bool) in
            if let stall = state.replay.checkForSwap(start, in: state.history) { return (nil, stall, true) }
            guard let known = state.history.steps[start.key] else { return (nil, nil, state.replay.check != nil) }
            let (start, prompt) = state.replay.copied.earlierForm(
                of: start, prompt: prompt, like: known.start, in: state.history,
                isChanged: state.replay.check?.isChanged == true)
            switch StepMatch(start, prompt: prompt, with: known, in: state.history, check: state.replay.check) {
            case .same(let difference):
                // A loop of such steps must leave room for other warnings.
                if (state.results.warnings ?? state.history.record.warnings ?? []).count < RunWarning.countMax / 2 {
                    warning = difference
                }
                state.replay.match(known)
                return (known, nil, state.replay.held > 0)
            // Such a run is replayed only for its undo, and must execute no other step.
            case .replaces where state.history.record.isRetryByPosition: return (nil, .retryByPosition, true)
            case .replaces:
                state.history.forget(start.key)
                replaced = state.replay.order
                isRepeated = known.hasEffect && known.start.once != true
                return (nil, nil, true)
            case .differs(let stall): return (nil, stall, true)
            }
        }
        if let stall { try await self.stall(stall, at: start.key) }
        if let warning { await self.warn(warning, at: start.key) }
        await replaced?.withdraw(start.key)
        if isRepeated {
            await self.warn(
                "step \(start.key) completed in an earlier run, and executes again with another input", at: start.key)
        }
        guard isReplaying, start.key != WorkerFrame.body, start.kind != .patch else { return known }
        guard known == nil else {
            self.inbox.signal.fire()
            return known
        }
        if let stall = try await self.awaitReplay(before: start) { try await self.stall(stall, at: start.key) }
        let wakesOthers = self.state.withLock { state in
            state.replay.noteNewStep(start)
            return state.replay.held > 0
        }
        if wakesOthers { self.inbox.signal.fire() }
        return nil
    }

    /// Returns nil once the replay has asked for the steps that come before this one, or else why it has not.
    func awaitReplay(before start: StepStart, atMost limit: Duration? = nil) async throws -> RunStall? {
        guard self.state.withLock({ $0.replay.check?.timeout(for: start) }) != nil else { return nil }
        self.state.withLock { $0.replay.hold() }
        defer { self.change { $0.replay.release() } }
        let since = ContinuousClock.now
        while true {
            let version = self.inbox.signal.version
            let outcome = self.state.withLock { state -> RunStall?? in
                guard let replay = state.replay.check, let timeout = replay.timeout(for: start) else {
                    return .some(nil)
                }
                if let stall = state.replay.stall { return stall }
                let isOverdue = .now - max(since, replay.progress) >= min(timeout, limit ?? timeout)
                return isOverdue ? .some(replay.stall(at: start)) : nil
            }
            if let outcome { return outcome }
            guard !self.isClosed else { throw CancellationError() }
            try await self.inbox.signal.wait(after: version)
        }
    }

    /// Whether the run takes the patch: true unless it has passed this place before. The answer is recorded.
    func isPatched(_ key: String) async throws -> JSONValue {
        let start = StepStart(key: key, kind: .patch)
        if let result = try await self.recordedResult(of: key) { return result }
        // It has passed the place if its main branch has further steps. Other branches may only be behind.
        var isNew = self.state.withLock { $0.replay.check?.timeout(for: start) } != ReplayCheck.timeouts.own
        if isNew { isNew = try await self.awaitReplay(before: start, atMost: ReplayCheck.timeouts.own) == nil }
        guard self.record.open?.undoing == nil else { return false }
        if self.isDryRun { return .bool(isNew) }
        return try await self.execute(start, mode: .lazy) { [isNew] _ in .bool(isNew) }.result?.value ?? false
    }

    /// Logs the warning and puts it on the run, once. Every reader of the run sees it, so it must quote no step's values.
    package func warn(_ message: String, at step: String? = nil) async {
        let warning = RunWarning(at: step, Secrets.redactor.redact(message))
        let isNew = self.state.withLock { $0.results.add(warning, after: $0.history.record.warnings) }
        guard isNew, !self.isDryRun else { return }
        self.service.logger.warning(
            "a run has a warning",
            metadata: ["run": "\(self.id)", "agent": "\(self.agent)", "warning": "\(warning.message)"])
        // Also in a canceled task.
        _ = try? await Task {
            try await self.actors.call(SystemPath.run(self.id), RunActor.Command.warn(warning), as: Ignored.self)
        }.value
    }

    /// The first reason holds. The run parks once no step can end any more.
    func note(_ stall: RunStall, stopping key: String? = nil) {
        var stall = stall
        stall.request = key
        self.change { state in
            if state.replay.stall == nil, let step = stall.step {
                state.replay.stopInnerSteps(after: step, in: state.history)
            }
            state.replay.note(stall)
        }
    }

    /// The worker has canceled the step after the stall. That is not recorded, and the step sends no end.
    func stopAwaiting(_ key: String) { self.change { $0.replay.stop(key + "/") } }

    /// A branch waits for the node, so the run must not park until `releaseHold`.
    func hold() { self.change { $0.replay.hold() } }
    func releaseHold() { self.change { $0.releaseHold() } }

    func stall(_ stall: RunStall, at key: String) async throws -> Never {
        self.note(stall, stopping: key)
        self.change { $0.replay.stopResumedSteps(behind: key, in: $0.history, attempt: self.number) }
        try await self.suspend()
    }
}
