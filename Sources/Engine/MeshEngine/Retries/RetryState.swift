internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

/// What one attempt of a retry knows of the earlier runs. It decides where each step belongs, and does no I/O.
struct RetryState: Sendable {
    /// What a step is, as far as positions tell.
    enum Place {
        /// The journal has it under its key.
        case recorded
        case row
        case none
    }

    private(set) var table: StepTable
    private var path: RetryPath
    private var order: StepOrder.Progress
    /// The slots of the steps that this attempt has met, by their keys.
    private(set) var slots: [String: String] = [:]
    /// The keys of the copies that have lost their positions, of which the worker has not been told.
    private var withdrawn: Set<String> = []
    /// Ends when the journal has the latest parting.
    private(set) var parting: Task<Void, any Error>?
    /// The steps that wait for the other tasks to claim theirs, by their keys.
    private var doubts: [String: (number: Int, request: StepTable.Request)] = [:]
    /// The rows whose errors steps have got, by the keys of those steps.
    private(set) var standing: [String: EarlierStep] = [:]
    /// A step that this run has executed has failed, so its task may take another path than before.
    private(set) var hasNewFailure = false
    /// The tasks that have drawn a new value, and those that have started them.
    private var drawing: Set<Substring> = []
    private var aboveDrawing: Set<Substring> = []

    init(_ run: RunHistory) {
        self.table = StepTable(of: run)
        self.path = RetryPath(run)
        self.order = StepOrder.Progress(in: run)
        for (key, step) in run.steps where !step.isCopied && step.start.copy != nil && step.end?.error != nil {
            let index = step.start.facts?.claims.flatMap(self.table.row(withSlot:))
            self.standing[key] = index.map { [table = self.table] in table.rows[$0] }
        }
        for step in run.steps.values where step.start.facts?.isDrawn == true { self.noteDraw(at: step.start.key) }
    }

    /// Every further step executes, with the idempotency key of its position.
    var isExhausted: Bool { self.table.isExhausted && self.path.isOver }

    mutating func reach(_ key: String, withInner: Bool) { self.path.reach(key, withInner: withInner) }
    mutating func skip(prefix: String) { self.path.skip(prefix: prefix) }
    mutating func noteNewFailure() { self.hasNewFailure = true }

    /// The function answers a failure with another try or with a pause. A pause has no slot.
    mutating func noteFurtherTry(at key: String, slot: String?) {
        self.hasNewFailure = false
        if let slot { self.slots[key] = slot }
    }

    /// True, once, if a copy has lost this position.
    mutating func takeWithdrawal(of key: String) -> Bool { self.withdrawn.remove(key) != nil }

    /// The keys of the earlier runs' effects that the function has not asked for.
    func unclaimedEffects(in run: RunHistory) -> [String] {
        let copies = self.path.unreached.compactMap { run.steps[$0] }.filter {
            $0.hasEffect && ($0.start.copy != .exact || $0.start.facts?.isProvisional == true)
        }
        return copies.sorted { $0.index < $1.index }.map(\.start.key) + self.table.unclaimedEffects.map(\.start.key)
    }

    // MARK: The table

    /// Gives the step what the table says of it, unless it is unsettled.
    mutating func claim(_ request: inout StepTable.Request, in run: RunHistory) -> (StepTable.Verdict, EarlierStep?) {
        let key = request.start.key
        request.differsByInput = run.record.lineage?.matchesByInput == true && !self.hasDrawn(before: key)
        let verdict = self.table.verdict(for: request)
        let fresh = self.table.hasUsed(slot: key) ? "\(key)@\(run.id.prefix(8))" : key
        var (start, slot) = (request.start, fresh)
        var row: EarlierStep?
        switch verdict {
        case .unsettled:
            self.doubts[key] = (self.doubts[key]?.number ?? self.doubts.count, request)
            return (verdict, nil)
        case .new: break
        case .recorded(let index), .again(let index), .anew(let index), .outcomeUnknown(let index):
            let found = self.table.rows[index]
            start.adopt(found, isInPlace: request.isInPlace)
            if verdict == .recorded(index) { start.copy = .exact }
            if start.copy != nil, found.end?.error != nil { self.standing[key] = found }
            if verdict != .anew(index) { slot = found.slot }
            start.slot = slot == key ? nil : slot
            self.table.claim(index, by: start)
            row = found
        }
        start.slot = slot == key ? nil : slot
        if start.copy == nil ? start.draws || row?.has(.draws) == true : row?.start.facts?.isDrawn == true {
            start.facts?.isDrawn = true
            self.noteDraw(at: key)
        }
        self.slots[key] = slot
        request.start = start
        return (verdict, row)
    }

    /// The keys of the steps that wait for the other tasks to claim theirs.
    var doubtKeys: some Collection<String> { self.doubts.keys }

    /// Those of them that are still unsettled, in the order in which they came.
    var unsettled: [Doubt] {
        self.doubts.values.sorted { $0.number < $1.number }.prefix(Doubt.storedMax).compactMap { waiting -> Doubt? in
            guard case .unsettled(let rows) = self.table.verdict(for: waiting.request) else { return nil }
            let start = waiting.request.start
            return Doubt(start, among: rows, of: self.table, cause: self.hasDrawn(before: start.key) ? .newValue : nil)
        }
    }

    mutating func endDoubt(at key: String) { self.doubts[key] = nil }

    // MARK: Positions

    /// Gives the step its scope and rank, and removes the copies that have lost their positions from `run` and `replay`.
    ///
    /// - Parameter record: returns a task that records a parting after the given task has ended.
    mutating func findPlace(
        of start: inout StepStart, prompt: String?, in run: inout RunHistory, _ replay: inout ReplayProgress,
        record: (RetryPath.Parting, Task<Void, any Error>?) -> Task<Void, any Error>?
    ) -> (place: Place, wasCopied: Bool) {
        // The rows have their scopes from a journal, in which every step has its call.
        var linked = start
        linked.call = run.call(servedBy: start)
        let scope = linked.scope { self.slots[$0] }
        start.facts?.scope = scope
        let (place, parting) = self.place(start, prompt: prompt, in: run, replay)
        if let parting {
            for row in run.part(parting) { self.table.add(row, isCounted: true) }
            for index in parting.rows.compactMap(self.table.row(withSlot:)) { self.table.displace(index) }
            self.withdrawn.formUnion(parting.copies)
            replay.forget(parting.copies)
            self.parting = record(parting, self.parting)
        }
        let recordedRank = place == .recorded ? run.steps[start.key]?.start.facts?.rank : nil
        let rank = self.order.note(start.key, recordedRank: recordedRank)
        start.facts?.rank = rank
        if place == .recorded, let known = run.steps[start.key] {
            self.path.reach(start.key, withInner: known.end != nil && known.start.kind != .model)
            if !start.kind.isDecision { self.slots[start.key] = known.start.effect }
            if !known.isCopied { (start.slot, start.facts) = (known.start.slot, known.start.facts ?? start.facts) }
            return (place, false)
        }
        // A copy that cannot become a row gives way.
        let wasCopied = self.takeWithdrawal(of: start.key) || run.steps[start.key] != nil
        run.forget(start.key)
        replay.hold()
        return (place, wasCopied)
    }

    /// Compares the step with what has its key, and parts the paths if they differ.
    private mutating func place(_ start: StepStart, prompt: String?, in run: RunHistory, _ replay: ReplayProgress)
        -> (
            place: Place, parting: RetryPath.Parting?
        )
    {
        let known = run.steps[start.key]
        if let known, !known.isCopied || known.start.copy == .resumed { return (.recorded, nil) }
        var parting: RetryPath.Parting?
        var place = Place.none
        if let known {
            let fits = self.fits(start, prompt: prompt, copy: known, in: run, replay)
            if fits, !self.hasNewFailure || known.start.facts?.isProvisional != true {
                if known.isPinned, let index = self.table.row(withSlot: known.start.effect) {
                    self.table.claim(index, by: known.start)
                }
                return (.recorded, nil)
            }
            let isExact = known.start.copy == .exact && known.start.facts?.isProvisional != true
            parting = self.path.part(at: start.key, isMismatch: isExact, table: self.table)
        } else if let row = self.table.row(at: start.key).map({ self.table.rows[$0] }),
            self.fits(start, row: row, replay), !self.hasNewFailure || !row.isProvisional
        {
            place = .row
            self.path.reach(start.key, withInner: false)
            // From here on, the function sees an outcome that the earlier run did not.
            let isRelease =
                row.outcome != .undone && (row.outcome != .completed && !row.has(.keepsEnd) || row.has(.settled))
            if isRelease && self.path.isBehind || self.hasNewFailure {
                parting = self.path.part(at: nil, isMismatch: false, table: self.table)
            }
        } else if self.table.count(like: start) == 0, self.table.row(at: start.key) == nil, !self.path.isConcurrent,
            !self.hasNewFailure
        {
            // A step of a new name shifts no other step's key.
            parting = self.path.vacate(start.key)
        } else {
            parting = self.path.part(at: start.key, isMismatch: false, table: self.table)
        }
        self.hasNewFailure = false
        return (place, parting)
    }

    /// False if the copy gives way. True also if an exact copy differs, since the replay then stalls.
    private func fits(
        _ start: StepStart, prompt: String?, copy: RunHistory.Step, in run: RunHistory,
        _ replay: ReplayProgress
    ) -> Bool {
        let old = copy.start
        let isChanged = replay.check?.isChanged == true
        let (form, asked) = replay.copied.earlierForm(
            of: start, prompt: prompt, like: old, in: run, isChanged: isChanged)
        // An answer belongs to exactly the question that the person saw.
        if start.kind == .question, old.kind == .question, start.facts?.item != old.facts?.item { return false }
        if copy.isPinned, let index = self.table.row(withSlot: old.effect), self.table.claimed.contains(index) {
            return false
        }
        switch StepMatch(form, prompt: asked, with: copy, in: run, check: replay.check) {
        case .replaces: return false
        case .differs: return old.copy == .exact && old.facts?.isProvisional != true
        case .same: break
        }
        let isEffect = TriedStep.all(of: [copy])[0].hasEffect
        if !StepMatch.agree(old.digest, form.digest, isChanged: isChanged || old.copy == .optional) {
            // Changes were accepted. That settles no effect, and does not tell the turns of a loop apart.
            return old.copy == .loose && !isEffect && self.table.count(like: old) == 1
        }
        guard let item = start.facts?.item ?? start.item, let recorded = old.facts?.item ?? old.item, item != recorded
        else { return start.kind != .agent || start.facts?.item == old.facts?.item || !isChanged }
        // What a closure captures may differ in a replay, so it takes more than that to show another item.
        return start.kind != .model && self.table.count(like: start, byInput: true) == 0
            && !(isChanged && isEffect && (start.kind == .agent || self.table.count(like: old) > 1))
    }

    private func fits(_ start: StepStart, row: EarlierStep, _ replay: ReplayProgress) -> Bool {
        let old = row.start
        guard old.kind == start.kind, old.name == start.name else { return false }
        let isChanged = replay.check?.isChanged == true
        // Unchanged code asks for the same step here, even if it passes the time or the run's id.
        let isCertain = !isChanged && !row.isProvisional
        let isSame =
            start.earlierDigests.contains(old.digest ?? "") || isCertain && replay.copied.hasReadID
            || StepMatch.agree(old.digest, start.digest, isChanged: !isCertain && !row.has(.settled))
        guard isSame else { return false }
        guard start.facts?.item ?? start.item != old.facts?.item ?? old.item else { return true }
        let isOnly = start.item != nil && self.table.count(like: old) <= 1
        return start.kind != .question && self.table.count(like: start, byInput: true) == 0 && (isCertain || isOnly)
    }

    // MARK: New values

    private mutating func noteDraw(at key: String) {
        let task = Self.task(of: key)
        self.drawing.insert(task.last ?? "")
        self.aboveDrawing.formUnion(task)
    }

    /// Whether the step's task may have built its input from a value that the earlier run did not have.
    private func hasDrawn(before key: String) -> Bool {
        let task = Self.task(of: key)
        return self.aboveDrawing.contains(task.last ?? "") || task.contains(where: self.drawing.contains)
    }

    /// The branches of the task with this step and of those that have started it, the outermost first.
    private static func task(of key: String) -> [Substring] {
        let plain = StepKey.outerKeys(of: key).map { Substring($0 + "/") }.prefix(while: StepKey.isPlain)
        return [""] + plain
    }
}

extension StepStart {
    /// Takes over what is known of the earlier step that it is.
    fileprivate mutating func adopt(_ row: EarlierStep, isInPlace: Bool) {
        var facts = self.facts ?? StepFacts()
        facts.claims = row.slot
        (facts.hadEffect, facts.outline) = (row.start.facts?.hadEffect, row.start.facts?.outline)
        facts.isBorrowed = row.start.facts?.isBorrowed
        facts.requests = row.outcome == .undone ? nil : row.start.facts?.requests
        facts.mayBeUndone = row.outcome == .unknown ? row.start.facts?.mayBeUndone : nil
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
