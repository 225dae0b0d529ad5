internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

// Lets a worker begin new steps without asking, while the node would answer each with `execute` at once.
extension WorkerExecution {
    struct Granting {
        /// Nil if the worker must ask throughout this execution.
        var grant: StepGrant?
        var clock: WorkerClock?
        /// The `note` and `cancel` frames that have taken effect.
        var barriers = 0
    }

    /// A term cannot be taken back from a worker that does not read, so the attempt waits it out before it leaves the run.
    private static let termMax = Duration.milliseconds(250)

    /// Call it after `beginOrder`, since the order tells the worker which steps are new.
    func makeGrant() -> StepGrant? {
        guard !self.attempt.isDryRun, self.attempt.interceptor == nil, self.order?.isExact == true else { return nil }
        var grant = self.attempt.withHistory { history -> StepGrant? in
            let record = history.record
            guard record.open != nil, record.open?.undoing == nil, history.undoKeys == nil else { return nil }
            // A step that an earlier run has undone has another idempotency key than the worker would derive.
            guard record.lineage?.undone?.isEmpty != false else { return nil }
            // A budget may refuse a model or memory step, and an undo must wait for the undos of children.
            var grant = StepGrant(
                seed: record.identity(of: self.attempt.id), ask: [.model, .memory, .undo],
                openMax: AgentLimits.openStepsMax)
            if record.trace?.span != nil { grant.spans = true }
            return grant
        }
        if self.wantsArguments { grant?.wantsInput = true }
        self.granting.withLock { [grant] in $0 = Granting(grant: grant, clock: self.channel.clock) }
        return grant
    }

    /// Nil while the node might hold or refuse a step.
    func nextTerm() -> StepGrant.Term? {
        let (clock, barriers) = self.granting.withLock { ($0.grant == nil ? nil : $0.clock, $0.barriers) }
        guard let clock, !self.attempt.actors.mesh.isDraining else { return nil }
        return self.attempt.lendTerm(atMost: Self.termMax) { end in
            clock.reading(at: end).map { StepGrant.Term(until: $0, after: barriers == 0 ? nil : barriers) }
        }
    }

    /// The worker has ended the function, so it begins no further step.
    func endGrant() {
        self.granting.withLock { $0.grant = nil }
        self.attempt.endTerm()
    }

    /// What a worker sends until it has stopped. One that is blocked gets the rest of its term, and as long again.
    func lastLines() async -> [[UInt8]] {
        // The caller's task is usually canceled.
        let reader = Task { [incoming = self.channel.incoming] in
            var lines: [[UInt8]] = []
            while !Task.isCancelled, let more = try? await incoming.receive(), !more.isEmpty { lines += more }
            return lines
        }
        let timeout = Task {
            try? await Task.sleep(for: Self.termMax * 2)
            reader.cancel()
        }
        defer { timeout.cancel() }
        return await reader.value
    }

    /// Keeps a reading of the worker's clock. Returns the approximate time at which the worker took it.
    @discardableResult
    func note(clock milliseconds: Int64?) -> ContinuousClock.Instant {
        guard let clock = WorkerClock(milliseconds) else { return .now }
        return self.granting.withLock { exchange(&$0.clock, with: clock) }?.instant(of: clock) ?? .now
    }

    func checkGrant(covers step: WorkerFrame.Step) throws {
        guard self.granting.withLock({ $0.grant?.covers(step) }) != true else { return }
        throw AgentError(.invalidArgument, "the step has begun without a grant for it")
    }
}
