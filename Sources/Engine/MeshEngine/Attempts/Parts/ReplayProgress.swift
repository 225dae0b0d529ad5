internal import MeshJournal
internal import MeshRuns
internal import MeshWorkers

/// How far an attempt's function agrees with the journal.
struct ReplayProgress {
    /// The steps that a worker must still ask for. Nil if the node executes the function.
    private(set) var check: ReplayCheck?
    /// The order of outcomes, if that worker follows the journal's.
    private(set) var order: OutcomeOrder?
    private(set) var copied = CopiedSteps()
    /// How many branches wait for the replay or for the node. The run does not park meanwhile.
    private(set) var held = 0
    private(set) var stall: RunStall?
    /// The keys of the steps that the stall or a dry run has stopped.
    private(set) var stoppedKeys: [String] = []
    private var hasStoppedResumedSteps = false
    /// What the worker has said about the steps that the node has asked about, by their keys.
    private(set) var descriptions: [String: WorkerFrame.Description] = [:]
    /// The function is replayed to undo its steps, and has not begun with that.
    private(set) var awaitsUndo = false

    /// A worker begins the function. An undo replays only as far as its steps.
    mutating func begin(_ check: ReplayCheck, isForUndo: Bool) {
        self.check = check
        self.awaitsUndo = isForUndo
        if isForUndo { self.skip(prefix: "") }
    }

    mutating func follow(_ order: OutcomeOrder) { self.order = order }
    mutating func beginUndo() { self.awaitsUndo = false }
    mutating func noteReadOfID() { self.copied.hasReadID = true }
    mutating func note(_ description: WorkerFrame.Description, of key: String) { self.descriptions[key] = description }

    mutating func match(_ step: RunHistory.Step) { self.check?.match(step) }
    mutating func peek(at step: RunHistory.Step?) { self.check?.peek(at: step) }
    mutating func skip(prefix: String) { self.check?.skip(prefix: prefix) }
    mutating func forget(_ keys: [String]) { self.check?.forget(keys) }
    mutating func noteNewStep(_ start: StepStart) { self.check?.noteNewStep(start) }
    mutating func noteProgress() { self.check?.noteProgress() }

    /// The stall for a step that has swapped its input with another. Only an exact order can show that.
    mutating func checkForSwap(_ start: StepStart, in history: RunHistory) -> RunStall? {
        guard self.order?.isExact == true else { return nil }
        return self.check?.swaps.stall(at: start, known: history.steps[start.key]?.start)
    }

    mutating func hold() { self.held += 1 }

    mutating func release() {
        assert(self.held > 0, "a replay was released more often than it was held")
        self.held -= 1
    }

    /// The first reason holds.
    mutating func note(_ stall: RunStall) {
        self.stall = self.stall ?? stall
        if let key = stall.request { self.stop(key) }
    }

    mutating func stop(_ key: String) { self.stoppedKeys.append(key) }

    /// Stops the inner steps that have ended after this one. A worker that follows their order never gets to them.
    mutating func stopInnerSteps(after key: String, in history: RunHistory) {
        guard self.order != nil, let index = history.endedKeys.firstIndex(of: key) else { return }
        self.stoppedKeys += history.endedKeys[(index + 1)...].filter { $0.utf8.contains(UInt8(ascii: "/")) }
    }

    /// Stops the steps that this attempt has resumed, if the worker waits in vain for the recorded outcome of `key`.
    /// It may then hold back their inner requests. A `once` step could not be resumed again.
    mutating func stopResumedSteps(behind key: String, in history: RunHistory, attempt: Int) {
        guard self.order != nil, !self.hasStoppedResumedSteps, history.steps[key]?.end != nil else { return }
        self.hasStoppedResumedSteps = true
        for (inner, step) in history.steps where step.attempt?.number != attempt {
            let outer = StepKey.outerKeys(of: inner)
            if !outer.isEmpty, !outer.contains(where: { history.steps[$0]?.start.once == true }) { self.stop(inner) }
        }
    }

    /// Whether the stall has stopped a step inside this one.
    func holdsUp(_ key: String) -> Bool {
        self.stall != nil && self.stoppedKeys.contains { $0.utf8.starts(with: (key + "/").utf8) }
    }

    /// Whether a cancel of the step may take effect before the replay has shown that the code fits the journal.
    func allowsCancel(of start: StepStart?) -> Bool {
        // A signal that was given back still has its position.
        let isHarmless = self.order?.isExact == true && self.check?.isChanged == false && start?.kind == .signal
        return self.stall == nil && (isHarmless || self.check?.timeout(for: start) == nil)
    }
}
