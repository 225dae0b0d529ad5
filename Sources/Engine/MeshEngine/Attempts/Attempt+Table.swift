internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshWorkers
internal import Synchronization

// The parts of the look-ups in `Attempt+Retries.swift` that must be atomic with the history and the replay.
extension Attempt {
    /// How long the other tasks must be silent before a doubt stalls the run.
    private static let doubtDelay = Duration.seconds(1)
    /// The most keys in one entry of a parting.
    private static let partingKeysMax = 500

    /// The keys of the earlier runs' effects that the function has not asked for. The rows of a batch are not looked up.
    var unclaimedEffects: [String] {
        self.state.withLock { state in
            guard state.hasTable, state.history.record.rows == nil else { return [] }
            return (state.retry ?? RetryState(state.history)).unclaimedEffects(in: state.history)
        }
    }

    func hasUndoneStep(inside row: EarlierStep) -> Bool {
        self.state.withLock { $0.retry?.table.hasUndoneStep(inside: row) == true }
    }

    /// The function has passed a recorded step without asking for it.
    func reach(_ key: String, withInner: Bool) {
        self.state.withLock { $0.changeRetry { $0.reach(key, withInner: withInner) } }
    }

    func noteFacts(of start: inout StepStart, item: String?) {
        start.call = start.call ?? self.calls.withLock { [start] in $0.link(of: start) }
        start.facts = self.state.withLock { [start] state in
            self.factSources.withLock { $0.facts(of: start, item: item, in: state.history, state.retry) }
        }
        // The digest of a worker without the feature `retries` may stand for a position.
        if start.work != nil, self.worker?.features.contains(WorkerFrame.retriesFeature) == false {
            start.facts?.isHidden = true
        }
    }

    /// Call it when the function gets the end of a step.
    func noteOutcome(_ end: StepEnd, of start: StepStart) {
        guard start.facts != nil else { return }
        if end.hasEffect == true || end.failedRequests != nil || start.facts?.hadEffect == true {
            self.effects.withLock { $0.noteEffect() }
        }
        self.state.withLock { state in
            guard self.factSources.withLock({ $0.note(end, of: start) }) else { return }
            if start.copy == nil, state.history.steps[start.key]?.end == nil { state.retry?.noteNewFailure() }
        }
    }

    /// The step has the slot of one in an earlier try, so a retry does not look for it in its table.
    func noteSlot(of start: StepStart) {
        self.state.withLock { $0.retry?.noteFurtherTry(at: start.key, slot: start.effect) }
    }

    /// A further try has the slot of the first, and an undo has one that is derived from its step's.
    func inheritSlot(_ start: inout StepStart) {
        let prefix = start.kind == .undo ? WorkerFrame.undoPrefix : ""
        let key = String(start.firstKey.dropFirst(prefix.count))
        let (own, isStep) = (start.key, start.kind != .sleep)
        let slot = self.state.withLock { state in
            let first = state.history.steps[key]?.start.firstKey ?? key
            let slot = state.retry?.slots[first] ?? state.history.steps[key]?.start.effect ?? key
            state.retry?.noteFurtherTry(at: own, slot: isStep ? prefix + slot : nil)
            return slot == first ? nil : prefix + slot + key.dropFirst(first.count)
        }
        if isStep { start.slot = slot }
    }

    /// The order from which a copy must be withdrawn, the latest parting, and the row of a failure that stands.
    func placeOfFurtherTry(_ start: StepStart) -> (OutcomeOrder?, Task<Void, any Error>?, EarlierStep?) {
        self.state.withLock { state in
            let wasCopied = state.retry?.takeWithdrawal(of: start.key) == true
            let row = state.history.steps[start.key] == nil ? state.retry?.standing[start.firstKey] : nil
            return (wasCopied ? state.replay.order : nil, state.retry?.parting, row)
        }
    }

    /// The step's place, the latest parting, and the order from which a copy must be withdrawn. Unless the step is
    /// recorded, `releaseHold` must follow.
    func holdPlace(of start: inout StepStart, prompt: String?) -> (
        RetryState.Place, Task<Void, any Error>?, OutcomeOrder?
    ) {
        self.state.withLock { state in
            var retry = state.retry.take() ?? RetryState(state.history)
            defer { state.retry = retry }
            let (place, wasCopied) = retry.findPlace(
                of: &start, prompt: prompt, in: &state.history, &state.replay, record: self.record(_:after:))
            return (place, retry.parting, wasCopied ? state.replay.order : nil)
        }
    }

    private func record(_ parting: RetryPath.Parting, after earlier: Task<Void, any Error>?) -> Task<Void, any Error>? {
        guard !self.isDryRun else { return nil }
        return Task {
            try await earlier?.value
            var rest = parting
            while !rest.copies.isEmpty || !rest.rows.isEmpty {
                let size = Self.partingKeysMax
                let piece = RetryPath.Parting(
                    copies: Array(rest.copies.prefix(size)), rows: Array(rest.rows.prefix(size)))
                rest = RetryPath.Parting(
                    copies: Array(rest.copies.dropFirst(size)), rows: Array(rest.rows.dropFirst(size)))
                try await self.append([.parted(piece)])
            }
        }
    }

    /// The table's verdict, its row, and the stall for a doubt that nothing can settle any more. An unsettled step holds
    /// the run while it waits for other tasks. `endLookUp` must follow.
    func claim(_ request: inout StepTable.Request, waitingSince since: ContinuousClock.Instant, isHolding: inout Bool)
        -> (StepTable.Verdict, EarlierStep?, RunStall?)
    {
        self.state.withLock { state in
            guard var retry = state.retry.take() else { return (.new, nil, nil) }
            let (verdict, row) = retry.claim(&request, in: state.history)
            state.retry = retry
            guard case .unsettled = verdict else {
                state.noteActivity()
                return (verdict, row, nil)
            }
            // A run that waits for a child parks, and meets its doubt again when the child has ended.
            let awaitsChild = state.waits.awaited.contains { self.child(at: $0, in: state.history) != nil }
            if !isHolding { state.replay.hold() }
            let stall = awaitsChild ? nil : self.stallForDoubts(in: state, waitingSince: since)
            isHolding = !awaitsChild && stall == nil
            if !isHolding { state.replay.release() }
            return (verdict, row, stall)
        }
    }

    func endLookUp(of key: String, isHolding: Bool) {
        self.state.withLock { state in
            state.retry?.endDoubt(at: key)
            if isHolding { state.releaseHold() }
        }
    }

    /// Nil while another task may still claim an effect.
    private func stallForDoubts(in state: AttemptState, waitingSince since: ContinuousClock.Instant) -> RunStall? {
        guard state.replay.stall == nil else { return state.replay.stall }
        guard let retry = state.retry, .now - max(since, state.changed) >= Self.doubtDelay,
            state.replay.held <= retry.doubtKeys.count
        else { return nil }
        let around = Set(state.waits.awaited.union(retry.doubtKeys).flatMap(StepKey.outerKeys))
        guard state.busy.keys.allSatisfy({ around.contains($0) || $0 == WorkerFrame.body }) else { return nil }
        let doubts = retry.unsettled
        return doubts.isEmpty ? nil : RunStall(doubts, in: self.id)
    }

    /// Holds the run if `find` names an earlier child that must be read. `releaseHold` must then follow.
    ///
    /// - Parameter find: gets the table, and whether the code has changed or the retry accepts changes.
    func holdForChild(_ find: (StepTable, Bool) -> (child: String, doubt: Doubt)?) -> (child: String, doubt: Doubt)? {
        self.state.withLock { state in
            let hasChanges =
                state.replay.check?.isChanged == true || state.history.record.lineage?.acceptsChanges == true
            guard let table = state.retry?.table, let found = find(table, hasChanges) else { return nil }
            state.replay.hold()
            return found
        }
    }
}
