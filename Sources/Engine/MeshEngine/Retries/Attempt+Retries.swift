internal import MeshAPI
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

// How an attempt records the facts of its steps, and in a retry looks them up.
extension Attempt {
    /// How long the other tasks must be silent before a doubt stalls the run.
    private static let doubtDelay = Duration.seconds(1)
    /// The most keys in one entry of a parting.
    private static let partingKeysMax = 500

    /// Call it once for each step that the function asks for, before anything else looks at the journal.
    ///
    /// It gives the step its facts, and in a retry its slot. It returns an end if the step must not execute.
    ///
    /// - Parameter item: see `StepFacts`.
    func place(_ start: inout StepStart, isOnce: Bool, prompt: String? = nil, item: String? = nil)
        async throws -> StepEnd?
    {
        guard start.facts == nil, start.key != WorkerFrame.body else { return nil }
        self.noteFacts(of: &start, item: item)
        guard self.state.withLock({ $0.history.record.lineage?.hasTable == true }) else {
            if start.kind == .undo { start.slot = self.history.slot(ofUndoByPosition: start) }
            return nil
        }
        // The rows of a batch keep their index.
        guard self.record.rows == nil else { return nil }
        let isFirstTry = start.firstKey == start.key && start.kind != .undo
        guard isFirstTry, self.record.open?.undoing == nil else {
            return try await self.placeFurtherTry(&start)
        }
        let place = try await self.findPlace(of: &start, prompt: prompt)
        guard place != .recorded else { return nil }
        try await self.stopIfDryRun(at: start)
        guard !start.isBookkeeping else { return nil }
        // Changed code must first show that it still asks for the steps before this one.
        if let stall = try await self.awaitReplay(before: start) { try await self.stall(stall, at: start.key) }
        return try await self.lookUp(&start, isOnce: isOnce, isInPlace: place == .row)
    }

    /// Call it when the function gets the end of a step.
    func noteOutcome(_ end: StepEnd, of start: StepStart) {
        guard start.facts != nil else { return }
        self.state.withLock { state in
            if end.hasEffect == true || start.facts?.hadEffect == true { state.hasEffect = true }
            if start.kind != .model, !start.kind.isDecision { state.failures.noteEnd(of: start.key) }
            guard let error = end.error, !start.kind.isBesideModel else { return }
            state.failures.noteFailure(of: start.key, isCancel: error == .canceled)
            if start.copy == nil, state.history.steps[start.key]?.end == nil { state.retry?.hasNewFailure = true }
        }
    }

    /// For `StepFacts.item`. It is the same in every retry, also if the value has the run's id.
    func item(for value: JSONValue) -> String {
        let first = self.state.withLock { CopiedSteps.earlierForms(of: value.canonical, in: $0.history).first }
        return String(digest(first ?? value.canonical).prefix(12))
    }

    /// The function has canceled a step, and goes on before the step has ended.
    func noteCancel(of key: String) {
        self.state.withLock { $0.failures.noteFailure(of: key, isCancel: true) }
    }

    private func noteFacts(of start: inout StepStart, item: String?) {
        start = self.state.withLock { [start] state in
            let hint = state.hints.removeValue(forKey: start.key)
            var (start, facts) = (start, StepFacts())
            start.call = start.call ?? state.calls.link(of: start)
            if start.firstKey == start.key {
                let isReplayed =
                    state.history.steps[start.key].map { !$0.isCopied || state.retry?.hasNewFailure != true } == true
                facts.saw = state.failures.note(
                    start, after: hint?.cause, isFollowing: !isReplayed && !start.isBookkeeping)
                // A step that begins again after a crash keeps what it had seen.
                if let old = state.history.steps[start.key], !old.isCopied {
                    facts.saw = old.start.facts?.saw ?? facts.saw
                }
            }
            // The digest of a worker without the feature `retries` may stand for a position.
            let lacksFeature = start.work != nil && state.worker?.features.contains(WorkerFrame.retriesFeature) == false
            facts.sharesBranch = hint?.cause == nil ? nil : true
            facts.isHidden = hint?.isHidden == true || lacksFeature ? true : nil
            facts.item = item ?? start.purpose?.arguments.map { String(digest($0).prefix(12)) }
            // A round of a chat has only its new messages in its digest.
            if let previous = hint?.previous { facts.item = state.retry?.slots[previous] ?? previous }
            start.facts = facts
            return start
        }
    }

    /// A failure that stands answers for all tries of its step.
    private func placeFurtherTry(_ start: inout StepStart) async throws -> StepEnd? {
        self.inheritSlot(&start)
        let (key, first) = (start.key, start.firstKey)
        let (order, parting, row) = self.state.withLock { state in
            let wasCopied = state.retry?.withdrawn.remove(key) != nil
            let row = state.history.steps[key] == nil ? state.retry?.standing[first] : nil
            return (wasCopied ? state.replay.order : nil, state.retry?.parting, row)
        }
        await order?.withdraw(key)
        try await parting?.value
        guard row != nil, start.of != nil, start.kind != .undo, !self.isDryRun else { return nil }
        return try await self.reuse(row, for: start)
    }

    /// A further try has the slot of the first, and an undo has one that is derived from its step's.
    private func inheritSlot(_ start: inout StepStart) {
        let prefix = start.kind == .undo ? WorkerFrame.undoPrefix : ""
        let key = String(start.firstKey.dropFirst(prefix.count))
        let (own, isStep) = (start.key, start.kind != .sleep)
        let slot = self.state.withLock { state in
            state.retry?.hasNewFailure = false
            let first = state.history.steps[key]?.start.firstKey ?? key
            let slot = state.retry?.slots[first] ?? state.history.steps[key]?.start.effect ?? key
            if isStep { state.retry?.slots[own] = prefix + slot }
            return slot == first ? nil : prefix + slot + key.dropFirst(first.count)
        }
        if isStep { start.slot = slot }
    }

    /// Returns once the journal has any parting that the step has caused, or that came before it.
    private func findPlace(of start: inout StepStart, prompt: String?) async throws -> RetryState.Place {
        let (place, placed, parting, order) = self.state.withLock { [start] state in
            var start = start
            var retry = state.retry.take() ?? RetryState(state.history)
            defer { state.retry = retry }
            let scope = start.scope { retry.slots[$0] }
            start.facts?.scope = scope
            let (place, parting) = retry.place(start, prompt: prompt, in: state.history, state.replay)
            if let parting { self.part(parting, &retry, &state) }
            let recordedRank = place == .recorded ? state.history.steps[start.key]?.start.facts?.rank : nil
            let rank = retry.order.note(start.key, recordedRank: recordedRank)
            start.facts?.rank = rank
            if place == .recorded, let known = state.history.steps[start.key] {
                retry.path.reach(start.key, withInner: known.end != nil && known.start.kind != .model)
                if !start.kind.isDecision { retry.slots[start.key] = known.start.effect }
                if !known.isCopied { (start.slot, start.facts) = (known.start.slot, known.start.facts ?? start.facts) }
                return (place, start, Task<Void, any Error>?.none, OutcomeOrder?.none)
            }
            // A copy that cannot become a row gives way.
            let wasCopied = retry.withdrawn.remove(start.key) != nil || state.history.steps[start.key] != nil
            state.history.forget(start.key)
            state.replay.held += 1
            return (place, start, retry.parting, wasCopied ? state.replay.order : nil)
        }
        start = placed
        guard place != .recorded else { return place }
        defer { self.change { $0.releaseHold() } }
        await order?.withdraw(start.key)
        try await parting?.value
        return place
    }

    private func part(_ parting: RetryPath.Parting, _ retry: inout RetryState, _ state: inout AttemptState) {
        for row in state.history.part(parting) { retry.table.add(row, isCounted: true) }
        for index in parting.rows.compactMap(retry.table.row(withSlot:)) { retry.table.displace(index) }
        retry.withdrawn.formUnion(parting.copies)
        state.replay.check?.forget(parting.copies)
        guard !self.isDryRun else { return }
        let earlier = retry.parting
        retry.parting = Task {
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

    /// Does not return if the step is unsettled.
    private func lookUp(_ start: inout StepStart, isOnce: Bool, isInPlace: Bool) async throws -> StepEnd? {
        var request = StepTable.Request(start: start, isOnce: isOnce, isInPlace: isInPlace)
        try await self.stallIfChildHasExpired(request)
        try await self.stallIfChildIsPartlyUndone(request)
        let since = ContinuousClock.now
        var isHolding = false
        defer {
            self.state.withLock { [key = start.key] state in
                state.retry?.doubts[key] = nil
                if isHolding { state.releaseHold() }
            }
        }
        while true {
            let version = self.inbox.signal.version
            let (verdict, row, stall) = self.state.withLock { state in
                let (verdict, row) = self.claim(&request, in: &state)
                guard case .unsettled = verdict else { return (verdict, row, RunStall?.none) }
                // A run that waits for a child parks, and meets its doubt again when the child has ended.
                let awaitsChild = state.waits.awaited.contains { state.child(at: $0) != nil }
                if isHolding == awaitsChild { state.replay.held += awaitsChild ? -1 : 1 }
                isHolding = !awaitsChild
                return (verdict, row, awaitsChild ? nil : self.stallForDoubts(in: state, waitingSince: since))
            }
            start = request.start
            if let stall {
                self.state.withLock { if exchange(&isHolding, with: false) { $0.replay.held -= 1 } }
                try await self.stall(stall, at: start.key)
            }
            switch verdict {
            case .unsettled: try await self.inbox.signal.wait(after: version)
            case .recorded: return try await self.reuse(row, for: start)
            case .outcomeUnknown: return try await self.refuse(start, like: row)
            case .again, .anew, .new: return nil
            }
        }
    }

    /// Gives the step what the table says of it, unless it is unsettled.
    private func claim(_ request: inout StepTable.Request, in state: inout AttemptState) -> (
        StepTable.Verdict, EarlierStep?
    ) {
        guard var retry = state.retry.take() else { return (.new, nil) }
        defer { state.retry = retry }
        let (key, lineage) = (request.start.key, state.history.record.lineage)
        request.differsByInput = lineage?.matchesByInput == true && !retry.hasDrawn(before: key)
        let verdict = retry.table.verdict(for: request)
        let fresh = retry.table.hasUsed(slot: key) ? "\(key)@\(self.id.prefix(8))" : key
        var (start, slot) = (request.start, fresh)
        var row: EarlierStep?
        switch verdict {
        case .unsettled:
            retry.doubts[key] = (retry.doubts[key]?.number ?? retry.doubts.count, request)
            return (verdict, nil)
        case .new: break
        case .recorded(let index), .again(let index), .anew(let index), .outcomeUnknown(let index):
            let found = retry.table.rows[index]
            start.adopt(found, isInPlace: request.isInPlace)
            if verdict == .recorded(index) { start.copy = .exact }
            if start.copy != nil, found.end?.error != nil { retry.standing[key] = found }
            if verdict != .anew(index) { slot = found.slot }
            start.slot = slot == key ? nil : slot
            retry.table.claim(index, by: start)
            row = found
        }
        start.slot = slot == key ? nil : slot
        if start.copy == nil ? start.draws || row?.has(.draws) == true : row?.start.facts?.isDrawn == true {
            start.facts?.isDrawn = true
            retry.noteDraw(at: key)
        }
        retry.slots[key] = slot
        state.changed = .now
        request.start = start
        return (verdict, row)
    }

    /// Nil while another task may still claim an effect.
    private func stallForDoubts(in state: AttemptState, waitingSince since: ContinuousClock.Instant) -> RunStall? {
        guard state.replay.stall == nil else { return state.replay.stall }
        guard let retry = state.retry, .now - max(since, state.changed) >= Self.doubtDelay,
            state.replay.held <= retry.doubts.count
        else { return nil }
        let around = Set(state.waits.awaited.union(retry.doubts.keys).flatMap(StepKey.outerKeys))
        guard state.busyKeys.allSatisfy({ around.contains($0) || $0 == WorkerFrame.body }) else { return nil }
        let doubts = retry.doubts.values.sorted { $0.number < $1.number }.prefix(Doubt.storedMax).compactMap {
            waiting -> Doubt? in
            guard case .unsettled(let rows) = retry.table.verdict(for: waiting.request) else { return nil }
            let start = waiting.request.start
            return Doubt(
                start, among: rows, of: retry.table, cause: retry.hasDrawn(before: start.key) ? .newValue : nil)
        }
        return doubts.isEmpty ? nil : RunStall(doubts, in: self.id)
    }

    /// Without an outline, a child that starts from its beginning cannot recognize its earlier effects.
    private func stallIfChildHasExpired(_ request: StepTable.Request) async throws {
        guard request.start.kind == .agent else { return }
        let found = self.state.withLock { state -> (child: String, doubt: Doubt)? in
            guard let table = state.retry?.table, case .again(let index) = table.verdict(for: request),
                let facts = table.rows[index].start.facts, facts.hadEffect == true, facts.outline?.identity == nil,
                let child = table.rows[index].start.earlierChild
            else { return nil }
            // A child without the rows of an outline gives its steps the idempotency keys of their positions.
            let isChanged =
                state.replay.check?.isChanged == true || state.history.record.lineage?.acceptsChanges == true
            guard !facts.allowsNewChild || isChanged else { return nil }
            state.replay.held += 1
            return (child, Doubt(request.start, among: [index], of: table, cause: .expiredChild))
        }
        guard let (child, doubt) = found else { return }
        let hasExpired: Bool
        do {
            defer { self.change { $0.releaseHold() } }
            hasExpired = try await self.actors.record(of: self.service.latest(of: child)) == nil
        }
        if hasExpired { try await self.stall(RunStall([doubt], in: self.id), at: request.start.key) }
    }

    /// A child that has undone several of its runs can only start from its beginning, which repeats all of its effects.
    private func stallIfChildIsPartlyUndone(_ request: StepTable.Request) async throws {
        guard request.start.kind == .agent, self.record.undo != nil else { return }
        let found = self.state.withLock { state -> (child: String, doubt: Doubt)? in
            guard let table = state.retry?.table else { return nil }
            switch table.verdict(for: request) {
            case .again(let index), .anew(let index):
                guard let child = table.rows[index].start.earlierChild else { return nil }
                state.replay.held += 1
                return (child, Doubt(request.start, among: [index], of: table, cause: .partlyUndoneChild))
            default: return nil
            }
        }
        guard let (child, doubt) = found else { return }
        do {
            defer { self.change { $0.releaseHold() } }
            let descendants = Descendants(readingWith: self.service)
            guard let last = try await descendants.lastRun(ifUndone: child), try await !descendants.isWhollyUndone(last)
            else { return }
        }
        try await self.stall(RunStall([doubt], in: self.id), at: request.start.key)
    }

    /// Records the step with the end of an earlier one, or with the result that a person has given.
    func reuse(_ row: EarlierStep?, for start: StepStart) async throws -> StepEnd? {
        guard let row, let stored = row.end else { return nil }
        var end = try await self.values.whole(stored, of: row.step)
        // A record may refer to those of the steps before it, and the workspace has the changes from a copy.
        (end.key, end.record, end.blob) = (start.key, nil, nil)
        if start.kind != .agent, end.findings?.workspace != nil { end.findings = nil }
        if row.has(.settled) {
            if start.work != nil, self.state.withLock({ $0.worker?.recordsResultsAsText == true }) {
                end.result = RawJSON(.string((end.result?.value ?? .null).json))
            }
            (end.hasEffect, end.undo) = (true, start.undo)
        }
        var start = start
        start.copy = .exact
        start.ranOn = row.start.ranOn
        if row.start.once == true { start.markOnce() }
        if start.kind == .agent || row.start.isWait == true { start.markWait() }
        self.state.withLock { [end] state in
            state.findings[end.key] = end.findings
            state.mayHaveEffects = true
        }
        return try await self.inTurn(start) { start in
            guard var question = row.question else {
                try await self.record(start, end)
                return end
            }
            (question.id, question.run, question.step) = (
                RunMachine.question(at: start.key, of: self.id), self.id, start.key
            )
            var (start, stored) = (start, try await self.actors.storing(end))
            (start.at, stored.at) = (wallClock(), wallClock())
            try await self.append([.began(start), .asked(question), .ended(stored), .settled(questions: [question.id])])
            try await self.refreshOrAbandon()
            return end
        }
    }

    /// Records that a step which may have taken effect was not executed again.
    private func refuse(_ start: StepStart, like row: EarlierStep?) async throws -> StepEnd {
        var start = start
        let isPartlyUndone = self.state.withLock { state in
            row.flatMap { state.retry?.table.hasUndoneStep(inside: $0) } == true
        }
        if row?.start.facts?.isApproved == true { start.facts?.isApproved = true } else { start.markOnce() }
        self.state.withLock { $0.mayHaveEffects = true }
        return try await self.inTurn(start) { start in
            var error = self.outcomeUnknown(start, wasRetried: true)
            if isPartlyUndone { error.message += "; a step inside it was undone" }
            let end = await self.observer.observe(start, of: self) { await self.unknownEnd(of: start, error) }.end
            try await self.record(start, end)
            return end
        }
    }

    /// With the step's input, which a person needs to settle it.
    func unknownEnd(of start: StepStart, _ error: AgentError) async -> StepEnd {
        if let input = await StallReport(attempt: self).input(of: start) { StepActivity.current?.note(input: input) }
        return StepEnd(key: start.key, error: error)
    }

    func outcomeUnknown(_ step: StepStart, wasRetried: Bool) -> AgentError {
        let cause = wasRetried ? "may have begun in an earlier run" : "was interrupted"
        let reason = step.facts?.isApproved == true ? "it was approved once" : "it is marked 'once'"
        // A child's step is settled in the retry of the run at the top, whose preview has the whole key.
        let (run, key) = self.record.parent.map { ($0.run, "\($0.step)/\(step.key)") } ?? (self.id, step.key)
        let advice =
            self.record.parent?.depth ?? 0 > 1
            ? "'meshnode runs retry RUN --dry-run' on the run at the top lists it for --execute and --result"
            : Settlement.hint(for: key, in: run)
        // A model gets the error of its call, and cannot use the command.
        return AgentError(
            .outcomeUnknown, "\(step.name ?? step.key) \(cause), and may or may not have taken effect",
            hint: "\(reason), so it was not executed again" + (step.call == nil ? "; \(advice)" : ""))
    }

    /// For the end of the function: an effect that it has not asked for may have been a reaction to a failure.
    func warnOfUnclaimedEffects() async {
        let keys = self.state.withLock { state -> [String] in
            guard state.history.record.lineage?.hasTable == true else { return [] }
            let retry = state.retry ?? RetryState(state.history)
            let copies = retry.path.unreached.compactMap { state.history.steps[$0] }.filter {
                $0.hasEffect && ($0.start.copy != .exact || $0.start.facts?.isProvisional == true)
            }
            return state.history.record.rows != nil
                ? []
                : copies.sorted { $0.index < $1.index }.map(\.start.key) + retry.table.unclaimedEffects.map(\.start.key)
        }
        guard let key = keys.first else { return }
        await self.warn("an earlier run executed steps that this retry did not use: \(StepKey.list(keys))", at: key)
    }
}

extension RunHistory {
    /// The steps of earlier runs that are neither in its journal nor claimed.
    var unreached: [Step] {
        guard self.record.lineage?.hasTable == true else { return self.displaced }
        let claimed = Set(self.steps.values.compactMap { $0.start.facts?.claims })
        return self.earlier.filter { $0.outcome == .completed && !claimed.contains($0.slot) }.map(\.step)
    }

    /// Whether one of its steps, or of the runs that it retries, may have taken effect.
    var hasEffect: Bool {
        self.earlier.contains { $0.has(.effect) } || TriedStep.all(of: self.orderedSteps).contains(where: \.hasEffect)
    }
}

extension StepStart {
    /// Takes over what is known of the earlier step that it is.
    fileprivate mutating func adopt(_ row: EarlierStep, isInPlace: Bool) {
        var facts = self.facts ?? StepFacts()
        facts.claims = row.slot
        (facts.hadEffect, facts.outline) = (row.start.facts?.hadEffect, row.start.facts?.outline)
        facts.isBorrowed = row.start.facts?.isBorrowed
        facts.isSettled = row.has(.settled) || row.outcome == .failed && row.has(.once) ? true : nil
        facts.isGuess = !isInPlace && StepTable.hidesInput(self) && row.has(.effect) ? true : nil
        self.facts = facts
        // A child without an effect that has completed starts from its beginning.
        let resumes = row.outcome != .completed || row.has(.keepsEnd)
        self.childCall?.earlierRun = resumes ? row.start.earlierChild : nil
        // A child's idempotency keys are derived from its digest too.
        if self.kind == .agent, self.earlierDigests.contains(row.start.digest ?? "") { self.digest = row.start.digest }
    }
}

extension AttemptState {
    /// What a worker's frame says about its step beyond `StepStart`.
    struct Hint {
        /// The key of the outcome after which the function has asked for it.
        var cause: String?
        var isHidden = false
        /// The key of the previous round of its chat.
        var previous: String?
    }

    /// Every further step executes, with the idempotency key of its position.
    var takesOnlyNewSteps: Bool {
        guard self.history.record.lineage?.hasTable == true else { return true }
        return self.retry.map { $0.table.isExhausted && $0.path.isOver } ?? false
    }

    /// Does nothing unless the run has a table.
    mutating func changeRetry(_ change: (inout RetryState) -> Void) {
        guard self.history.record.lineage?.hasTable == true else { return }
        var retry = self.retry.take() ?? RetryState(self.history)
        change(&retry)
        self.retry = retry
    }

    func child(at key: String) -> String? { self.children.ids[key] ?? self.history.steps[key]?.start.child }
}

extension WorkerChannel {
    /// Whether its SDK records a step's result as JSON text, as the Python SDK does.
    fileprivate var recordsResultsAsText: Bool { self.features.contains("text_results") }
}
