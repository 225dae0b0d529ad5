internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

// How an attempt records the facts of its steps, and in a retry looks them up.
extension Attempt {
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
        let end: StepEnd?
        if let verdict = self.matchEarlierTry(&start, isOnce: isOnce) {
            end = try await self.end(of: start, after: verdict)
        } else {
            end = try await self.placeAmongRuns(&start, isOnce: isOnce, prompt: prompt)
        }
        guard let end else {
            try await self.beginExecution(of: &start)
            return nil
        }
        self.tries.withLock { [start] in $0.earlier.note(start) }
        return end
    }

    private func placeAmongRuns(_ start: inout StepStart, isOnce: Bool, prompt: String?) async throws -> StepEnd? {
        guard self.withHistory({ $0.record.lineage?.hasTable == true }) else {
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

    /// For `StepFacts.item`. It is the same in every retry, also if the value has the run's id.
    func item(for value: JSONValue) -> String {
        let first = self.withHistory { CopiedSteps.earlierForms(of: value.canonical, in: $0).first }
        return String(digest(first ?? value.canonical).prefix(12))
    }

    /// A failure that stands answers for all tries of its step.
    private func placeFurtherTry(_ start: inout StepStart) async throws -> StepEnd? {
        self.inheritSlot(&start)
        let (order, parting, row) = self.placeOfFurtherTry(start)
        await order?.withdraw(start.key)
        try await parting?.value
        guard row != nil, start.of != nil, start.kind != .undo, !self.isDryRun else { return nil }
        return try await self.reuse(row, for: start)
    }

    /// Returns once the journal has any parting that the step has caused, or that came before it.
    private func findPlace(of start: inout StepStart, prompt: String?) async throws -> RetryState.Place {
        let (place, parting, order) = self.holdPlace(of: &start, prompt: prompt)
        guard place != .recorded else { return place }
        defer { self.releaseHold() }
        await order?.withdraw(start.key)
        try await parting?.value
        return place
    }

    /// Does not return if the step is unsettled.
    private func lookUp(_ start: inout StepStart, isOnce: Bool, isInPlace: Bool) async throws -> StepEnd? {
        var request = StepTable.Request(start: start, isOnce: isOnce, isInPlace: isInPlace)
        try await self.stallIfChildHasExpired(request)
        try await self.stallIfChildIsPartlyUndone(request)
        let since = ContinuousClock.now
        var isHolding = false
        defer { self.endLookUp(of: start.key, isHolding: isHolding) }
        while true {
            let version = self.inbox.signal.version
            let (verdict, row, stall) = self.claim(&request, waitingSince: since, isHolding: &isHolding)
            start = request.start
            if let stall { try await self.stall(stall, at: start.key) }
            switch verdict {
            case .unsettled: try await self.inbox.signal.wait(after: version)
            case .recorded: return try await self.reuse(row, for: start)
            case .outcomeUnknown: return try await self.refuse(start, like: row)
            case .again, .anew, .new: return nil
            }
        }
    }

    /// Without an outline, a child that starts from its beginning cannot recognize its earlier effects.
    private func stallIfChildHasExpired(_ request: StepTable.Request) async throws {
        guard request.start.kind == .agent else { return }
        let found = self.holdForChild { table, hasChanges in
            guard case .again(let index) = table.verdict(for: request),
                let facts = table.rows[index].start.facts, facts.hadEffect == true, facts.outline?.identity == nil,
                let child = table.rows[index].start.earlierChild
            else { return nil }
            // A child without the rows of an outline gives its steps the idempotency keys of their positions.
            guard !facts.allowsNewChild || hasChanges else { return nil }
            return (child, Doubt(request.start, among: [index], of: table, cause: .expiredChild))
        }
        guard let (child, doubt) = found else { return }
        let hasExpired: Bool
        do {
            defer { self.releaseHold() }
            hasExpired = try await self.actors.record(of: self.service.latest(of: child)) == nil
        }
        if hasExpired { try await self.stall(RunStall([doubt], in: self.id), at: request.start.key) }
    }

    /// A child that has undone several of its runs can only start from its beginning, which repeats all of its effects.
    private func stallIfChildIsPartlyUndone(_ request: StepTable.Request) async throws {
        guard request.start.kind == .agent, self.record.undo != nil else { return }
        let found = self.holdForChild { table, _ in
            switch table.verdict(for: request) {
            case .again(let index), .anew(let index):
                guard let child = table.rows[index].start.earlierChild else { return nil }
                return (child, Doubt(request.start, among: [index], of: table, cause: .partlyUndoneChild))
            default: return nil
            }
        }
        guard let (child, doubt) = found else { return }
        do {
            defer { self.releaseHold() }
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
            if start.work != nil, self.worker?.recordsResultsAsText == true {
                end.result = RawJSON(.string((end.result?.value ?? .null).json))
            }
            (end.hasEffect, end.undo) = (true, start.undo)
        }
        var start = start
        start.copy = .exact
        start.ranOn = row.start.ranOn
        if row.start.once == true { start.markOnce() }
        if start.kind == .agent || row.start.isWait == true { start.markWait() }
        self.notePossibleEffect()
        self.findings.withLock { [end] in $0.record(end.findings, at: end.key) }
        return try await self.inTurn(start) { start in
            guard var question = row.question else {
                try await self.record(start, end)
                return end
            }
            (question.id, question.run, question.step) = (
                Question.id(at: start.key, of: self.id), self.id, start.key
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
        let isPartlyUndone = row.map(self.hasUndoneStep) == true
        if row?.start.facts?.isApproved == true { start.facts?.isApproved = true }
        var error = self.outcomeUnknown(start, wasRetried: true)
        if isPartlyUndone { error.message += "; a step inside it was undone" }
        return try await self.refuse(start, with: error)
    }

    func refuse(_ start: StepStart, with error: AgentError) async throws -> StepEnd {
        var start = start
        if start.facts?.isApproved != true { start.markOnce() }
        self.notePossibleEffect()
        return try await self.inTurn(start) { start in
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
        guard step.facts?.mayBeUndone != true else {
            return AgentError(
                .outcomeUnknown, "\(step.title) has completed in an earlier run, and may or may not have been undone",
                hint: "a step that was undone counts as not having happened; \(advice)")
        }
        // A model gets the error of its call, and cannot use the command.
        return AgentError(
            .outcomeUnknown, "\(step.name ?? step.key) \(cause), and may or may not have taken effect",
            hint: "\(reason), so it was not executed again" + (step.call == nil ? "; \(advice)" : ""))
    }

    /// For the end of the function: an effect that it has not asked for may have been a reaction to a failure.
    func warnOfUnclaimedEffects() async {
        let keys = self.unclaimedEffects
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

extension WorkerChannel {
    /// Whether its SDK records a step's result as JSON text, as the Python SDK does.
    fileprivate var recordsResultsAsText: Bool { self.features.contains("text_results") }
}
