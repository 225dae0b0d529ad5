internal import MeshJournal
internal import MeshRuns

/// The parts of an attempt that its supervisor must see at one moment, and the rules that span several of them.
struct AttemptState {
    /// The journal as last read. It need not contain the steps that this attempt has executed.
    var history: RunHistory
    var lease: AttemptLease
    var replay = ReplayProgress()
    var waits: BranchWaits
    var busy = BusySteps()
    var drain = AttemptDrain()
    var results = AttemptResults()
    /// The state of a run with a table, from its first step on. It changes together with `history` and `replay`.
    @Boxed var retry: RetryState? = nil
    /// The time of the function's latest activity.
    private(set) var changed = ContinuousClock.now

    init(history: RunHistory, lease: AttemptLease) {
        self.history = history
        self.lease = lease
        self.waits = BranchWaits(in: history)
    }

    /// How many steps execute or wait.
    var openCount: Int { self.busy.keys.count + self.waits.awaited.count }

    /// The end of a step may change what the supervisor does, or release a step that waits for the replay.
    var awaitsStepEnd: Bool {
        self.drain.hasBegun || self.replay.stall != nil || self.replay.held > 0 || self.results.progress != nil
            || !self.waits.awaited.isEmpty || !self.waits.throttled.isEmpty
    }

    /// Nothing executes, so the attempt may end.
    var isIdle: Bool { self.replay.held == 0 && self.waits.areParkable(during: self.busy.keys) }

    /// No step in progress can end any more: a step does not while one inside it is stopped.
    var isStuck: Bool {
        guard !self.results.hasReturned else { return true }
        return self.replay.stall != nil && self.replay.held == 0
            && self.waits.block(self.busy.keys, withStopped: self.replay.stoppedKeys)
    }

    /// The node would neither hold nor refuse a step, so the worker may begin steps without asking.
    var admitsAnyStep: Bool {
        !self.results.isOver && !self.drain.hasBegun && self.replay.stall == nil && self.results.outcome == nil
            && self.history.record.open?.stop == nil && self.replay.check?.isOver == true
            && (!self.hasTable || self.retry?.isExhausted == true) && self.waits.queue.waiting.isEmpty
    }

    var hasTable: Bool { self.history.record.lineage?.hasTable == true }

    /// The run does not park until the function has been silent for a while.
    mutating func noteActivity() { self.changed = .now }

    /// A step no longer waits for the replay. That counts as activity, so the run does not park at once.
    mutating func releaseHold() {
        self.replay.release()
        self.noteActivity()
    }

    /// Makes the step busy. Returns false if a drain or a stall stops it, which they do not once a worker has begun it.
    mutating func begin(_ start: inout StepStart, hasBegun: Bool, isInStep: Bool, isNodeDraining: Bool) -> Bool {
        self.waits.noteBegin(of: start.key)
        if self.openCount > 0 { start.isBeside = true }
        if self.replay.order != nil { start.isOrdered = true }
        self.busy.begin(start.key)
        guard !hasBegun else { return true }
        let yields =
            (isNodeDraining && self.busy.ordinal > 0 || self.drain.hasBegun) && !isInStep
            && !StepKey.outerKeys(of: start.key).contains(where: self.busy.keys.contains)
        if yields { self.drain.yield() }
        if self.replay.stall != nil { self.replay.stop(start.key) }
        return !yields && self.replay.stall == nil
    }

    /// Does nothing unless the run has a table.
    mutating func changeRetry(_ change: (inout RetryState) -> Void) {
        guard self.hasTable else { return }
        var retry = self.retry.take() ?? RetryState(self.history)
        change(&retry)
        self.retry = retry
    }
}
