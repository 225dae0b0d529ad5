internal import MeshAPI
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

    var table: StepTable
    var path: RetryPath
    var order: StepOrder.Progress
    /// The slots of the steps that this attempt has met, by their keys.
    var slots: [String: String] = [:]
    /// The keys of the copies that have lost their positions, of which the worker has not been told.
    var withdrawn: Set<String> = []
    /// Ends when the journal has the latest parting.
    var parting: Task<Void, any Error>?
    /// The steps that wait for the other tasks to claim theirs, by their keys.
    var doubts: [String: (number: Int, request: StepTable.Request)] = [:]
    /// The rows whose errors steps have got, by the keys of those steps.
    var standing: [String: EarlierStep] = [:]
    /// A step that this run has executed has failed, so its task may take another path than before.
    var hasNewFailure = false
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

    /// Compares the step with what has its key, and parts the paths if they differ.
    mutating func place(_ start: StepStart, prompt: String?, in run: RunHistory, _ replay: AttemptState.Replay)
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
        _ replay: AttemptState.Replay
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

    private func fits(_ start: StepStart, row: EarlierStep, _ replay: AttemptState.Replay) -> Bool {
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

    mutating func noteDraw(at key: String) {
        let task = Self.task(of: key)
        self.drawing.insert(task.last ?? "")
        self.aboveDrawing.formUnion(task)
    }

    /// Whether the step's task may have built its input from a value that the earlier run did not have.
    func hasDrawn(before key: String) -> Bool {
        let task = Self.task(of: key)
        return self.aboveDrawing.contains(task.last ?? "") || task.contains(where: self.drawing.contains)
    }

    /// The branches of the task with this step and of those that have started it, the outermost first.
    private static func task(of key: String) -> [Substring] {
        let plain = StepKey.outerKeys(of: key).map { Substring($0 + "/") }.prefix(while: StepKey.isPlain)
        return [""] + plain
    }
}
