internal import MeshAPI
package import MeshCore
internal import MeshRuns

/// Divides a run's steps into the copies that its retry replays by position, and the rows of the retry's table.
package struct RetryPlan {
    private enum Fate: Equatable {
        case copy
        /// It is a row, and the function may execute it again.
        case row(isInPlace: Bool)
        case omitted
    }

    /// In order. Their `copy` says how a replay treats them.
    package private(set) var kept: [RunHistory.Step] = []
    /// The rows of this run's steps and of settlements come first, and then those that it has left unclaimed.
    package private(set) var table: [EarlierStep] = []
    /// The steps that are not copied.
    package private(set) var unkept: [RunHistory.Step] = []
    /// Those of them that a fork, or the named row of a batch, executes as if they had never run.
    package private(set) var forgotten: [RunHistory.Step] = []
    /// The signals that the other steps had received.
    package private(set) var signals: [RunSignal] = []
    /// The failures that the retry only replays.
    package private(set) var standing: [RunHistory.Step] = []
    package private(set) var notes: [ReplayNote] = []
    package let isFork: Bool
    let undone: UndoneSteps
    private let run: RunHistory
    private let request: RetryRequest

    package init(_ run: RunHistory, _ request: RetryRequest) throws(MeshError) {
        self.run = run
        self.request = request
        self.isFork = request.from != nil && run.record.rows == nil
        self.undone = UndoneSteps(in: run, byAncestor: request.isUndoneByAncestor)
        let steps = ReplayNote.orderedSteps(of: run).filter {
            $0.start.key != WorkerFrame.body && !$0.start.key.hasPrefix(WorkerFrame.undoPrefix)
        }
        let named = try request.from.map { name throws(MeshError) in steps[try steps.position(of: name)] }
        if run.record.rows == nil {
            self.divide(self.isFork ? steps : steps.withoutRepeats, from: named)
        } else {
            self.resumeRows(steps, anew: named)
        }
        if self.isFork { self.forgotten += Self.rows(leftBy: run).filter { $0.has(.effect) }.map(\.step) }
        self.table = request.settled.applied(to: self.table, and: self.isFork ? [] : self.inheritedRows())
    }

    /// What the retry's steps need besides the table. `retry` is the id of the new run.
    package func lineage(of retry: String) -> Lineage {
        let (old, seed, writes) = (self.run.record.lineage, digest(retry, self.run.id), self.writes)
        let inherited = self.isFork ? nil : old
        var lineage = Lineage(identity: self.isFork ? seed : self.run.record.identity(of: self.run.id))
        lineage.hasTable = true
        lineage.wasContinued = old?.followsContinuation == true ? true : nil
        lineage.matchesByInput = self.request.matchesByInput ? true : inherited?.matchesByInput
        let keepsChanges = old?.acceptsChanges == true && self.run.record.stall?.doubts != nil
        lineage.acceptsChanges = self.request.acceptsChanges || keepsChanges ? true : nil
        // A list tells the run's parent that steps were undone, even if it is empty.
        lineage.undone = inherited?.undone ?? (self.isFork || self.undone.keys.isEmpty ? nil : [])
        let begun = Set((inherited?.begun ?? []) + writes.marks)
        lineage.begun = begun.isEmpty ? nil : begun.sorted()
        lineage.children = inherited?.children
        if self.run.record.rows != nil, let row = self.forgotten.first?.start {
            lineage.children = (lineage.children ?? [:]).merging([
                Lineage.mark(row): Lineage(identity: digest(seed, row.key))
            ]) { $1 }
        }
        lineage.noteWrites(of: writes.forgotten, after: old)
        return lineage
    }

    /// The rows of a batch keep their index. Those to resume come last, so that a reader has few steps open at a time.
    private mutating func resumeRows(_ steps: [RunHistory.Step], anew named: RunHistory.Step?) {
        self.forgotten = [named].compactMap(\.self)
        let steps = steps.filter { $0.index != named?.index }
        self.kept = steps.filter(\.hasSucceeded)
        for var step in steps where !step.hasSucceeded && step.calledRun != nil {
            let earlier = step.calledRun
            if !step.isCopied { TriedStep.all(of: [step])[0].noteEffects(in: &step.start) }
            step.start.childCall = step.start.childCall.map { StepStart.Child(resuming: earlier, like: $0) }
            (step.start.copy, step.end, step.position) = (.resumed, nil, nil)
            step.index += self.run.count
            self.kept.append(step)
        }
    }

    private mutating func divide(_ all: [RunHistory.Step], from named: RunHistory.Step?) {
        let calls = RetriedCalls(self.run)
        let order = StepOrder(of: all, in: self.run)
        var steps = TriedStep.all(of: all.map { self.stamped($0, calls, order) })
        if let named {
            let isForgotten = { [self] (step: RunHistory.Step) in
                Self.isForked(step, from: named, order) && !self.isSteering(step)
            }
            // A fork may begin at a later try, whose earlier tries it replays.
            let stamped = steps.flatMap(\.steps).sorted { $0.index < $1.index }
            self.forgotten = stamped.filter(isForgotten)
            for step in self.forgotten where step.index != named.index { self.returnSignal(of: step) }
            steps = TriedStep.all(of: stamped.filter { !isForgotten($0) })
        }
        let cause = self.isFork ? nil : self.cause(among: steps)
        let settled = Set(steps.filter { self.request.settled.concern($0.start) }.map(\.key))
        let stopped = self.isFork ? steps.filter { Self.wasStopped($0, before: all) }.map(\.key) : []
        let failures = RepeatedFailures(
            among: steps, causes: settled.union(stopped + [cause?.key].compactMap(\.self)),
            standing: self.failuresBeforeUnclaimedEffects(among: steps), endingAt: cause?.last.index ?? .max,
            repeatsOthers: !self.isFork && self.run.end != nil && !self.request.restarts)
        var fates = self.fates(of: steps, failures, calls)
        if cause?.start.kind == .signal, cause?.hasSucceeded == true, let key = cause?.key { fates[key] = .omitted }
        var (hasLeftOutFiles, isAfterUndone) = (false, false)
        for step in steps {
            var fate = fates[step.key] ?? .copy
            // A step's snapshot has the changes of all steps before it, also of one that is executed again.
            let changesFiles = step.start.kind != .agent && step.last.end?.findings?.workspace != nil
            if changesFiles, hasLeftOutFiles, fate == .copy { fate = .row(isInPlace: true) }
            let outer = StepKey.outerKeys(of: step.key).filter { if case .row = fates[$0] { true } else { false } }
            let isLate = step.first.index > failures.start && self.run.isWorkers && outer.isEmpty
            switch fate {
            case .copy:
                var step = step
                // A step with another input must not take this failure, which would then execute beside its fallback.
                if self.loosensPlaces, !step.hasSucceeded, step.start.mayHaveFallback, failures.hasFallback(step) {
                    step.change { $0.start.facts?.hadEffect = true }
                }
                self.keep(step, isOptional: isAfterUndone || !outer.isEmpty, isLate: isLate || isAfterUndone)
                // Such a copy stays although the function may not reach it, so its effect needs a row too.
                if changesFiles, step.isOnce, !step.last.hasWritten, self.kept.last?.start.copy == .optional {
                    self.table.append(EarlierStep(step, in: self.run))
                }
            case .omitted: self.unkept += step.steps
            case .row(let isInPlace):
                var row = self.row(for: step, failures, calls, cause: cause, keepsAll: !settled.isEmpty)
                row.set(.inPlace, isInPlace)
                let isRedone = isInPlace && !failures.keys.contains(step.key) && row.outcome != .undone
                if isLate || isAfterUndone || isRedone || self.loosensPlaces { row.start.facts?.isProvisional = true }
                if changesFiles, hasLeftOutFiles, !row.has(.once) { row.set(.keepsEnd, false) }
                let isPinned = self.add(row, for: step, isPinned: changesFiles && row.has(.keepsEnd))
                hasLeftOutFiles = hasLeftOutFiles || changesFiles && !isPinned
            }
            isAfterUndone = isAfterUndone || self.undone.contains(step.last)
        }
        self.kept.sort { $0.index < $1.index }
        // The further try answers for the child.
        self.standing.removeAll { failures.continued.contains($0.start.key) }
        let repeated = Set(steps.filter { failures.keys.contains($0.key) }.flatMap(\.steps).map(\.start.key))
        self.notes = ReplayNote.kept(of: self.run, with: self.kept, repeating: repeated)
    }

    /// The failures that have stood in this run, which has ended before it reached what may be their fallbacks.
    private func failuresBeforeUnclaimedEffects(among steps: [TriedStep]) -> Set<String> {
        let stood = steps.filter {
            $0.last.start.copy != nil && $0.start.mayHaveFallback && $0.last.end?.error ?? .canceled != .canceled
        }
        guard !stood.isEmpty else { return [] }
        let effects = Self.rows(leftBy: self.run).filter { $0.outcome == .completed && $0.has(.effect) }
        let branches = Set(effects.map { StepKey.branch(of: $0.start.key) })
        return Set(stood.filter { branches.contains(StepKey.branch(of: $0.key)) }.map(\.key))
    }

    /// The step whose outcome has ended the run. It may have succeeded, if the function has refused its result.
    private func cause(among steps: [TriedStep]) -> TriedStep? {
        guard let end = self.run.end, !self.request.restarts else { return nil }
        let last = steps.last { !$0.start.isBookkeeping }
        if end.error?.has(.invalidInput) == true, last?.start.kind == .signal { return last }
        if let named = steps.last(where: { $0.last.start.key == end.failedStep }) {
            return !named.hasSucceeded || named.start.kind == .model ? named : nil
        }
        // An agent in the daemon has these errors only for what its model has answered.
        guard !self.run.isWorkers, [.invalidOutput, .invalidPlan].contains(where: { end.error?.has($0) == true })
        else { return nil }
        return steps.last { $0.start.kind == .model && $0.hasSucceeded }
    }

    /// By the keys of all tries. A step without an entry is a copy.
    private mutating func fates(of steps: [TriedStep], _ failures: RepeatedFailures, _ calls: RetriedCalls) -> [String:
        Fate]
    {
        let redone = self.firstRedone(among: steps)
        let askedAgain = calls.answersToAskAgain(
            for: steps.filter { failures.keys.contains($0.key) && !failures.isFollowed($0) }.map(\.last))
        let planned = Set(steps.flatMap(\.steps).map(\.start.key))
        var fates: [String: Fate] = [:]
        var moved: Set<String> = []
        func fate(of step: TriedStep, inside outer: [RunHistory.Step]) -> Fate {
            if self.isSteering(step.last) { return .copy }
            if outer.contains(where: { askedAgain.contains($0.start.key) }), !step.start.kind.isBesideModel {
                return .row(isInPlace: false)
            }
            let functions = outer.map(\.start).filter(\.hasFunction)
            if let around = functions.last(where: { planned.contains($0.key) }), fates[around.key] != nil {
                if step.start.facts?.isRead == true { return .omitted }
                // The retry begins with the first try, whose steps have other keys than those of later tries.
                let isInLaterTry = around.of != nil || moved.contains(around.key) || step.start.facts?.isRepeat == true
                if isInLaterTry || around.key != functions.last?.key {
                    moved.formUnion(step.steps.map(\.start.key))
                    return .row(isInPlace: false)
                }
            }
            // Cuts that could not make a request fit have left out too much for a larger model.
            if step.start.kind == .cut, outer.last?.end?.error?.has(.modelContextLength) == true { return .omitted }
            let isUndone = self.undone.contains(step.last) || self.undone.isAround(step.last)
            // What is inside a step that keeps its end goes with that step.
            if !isUndone, let whole = outer.first(where: { $0.hasSucceeded && $0.start.work != nil }),
                fates[whole.start.key] == nil, !failures.isPast(TriedStep.all(of: [whole])[0]), whole.index < redone
            {
                return .copy
            }
            if failures.isPast(step) { return .row(isInPlace: false) }
            let isRepeated = failures.keys.contains(step.key) || step.start.isBookkeeping && failures.wasSeen(by: step)
            return isRepeated || isUndone || askedAgain.contains(step.key) || step.first.index >= redone
                ? .row(isInPlace: true) : .copy
        }
        // A short step enters the journal after the steps inside it, so the outer ones are decided first.
        for step in steps.sorted(by: { $0.key.utf8.count < $1.key.utf8.count }) {
            let outer = StepKey.outerKeys(of: step.key).compactMap { self.run.steps[$0] }
            var found = fate(of: step, inside: outer.filter { !$0.start.kind.isDecision })
            if found != .copy, step.start.isBookkeeping || step.start.kind == .signal { found = .omitted }
            guard found != .copy else { continue }
            for each in step.steps { fates[each.start.key] = found }
        }
        for step in steps where fates[step.key] == .omitted && !failures.keys.contains(step.key) {
            self.returnSignal(of: step.last)
        }
        return fates
    }

    /// From this index on, all steps execute again although they have not failed.
    private func firstRedone(among steps: [TriedStep]) -> Int {
        guard !self.request.restarts else { return 0 }
        guard !self.isFork, !self.request.acceptsChanges, let stall = self.run.record.stall, stall.doubts == nil,
            let step = steps.first(where: { $0.steps.contains { $0.start.key == stall.step } })
        else { return .max }
        return step.first.index
    }

    /// - Parameter keepsAll: a settlement repeats nothing else.
    private func row(
        for step: TriedStep, _ failures: RepeatedFailures, _ calls: RetriedCalls, cause: TriedStep?, keepsAll: Bool
    ) -> EarlierStep {
        var row = EarlierStep(step, in: self.run)
        if self.undone.contains(step.last) {
            (row.outcome, row.traits) = (.undone, [])
            row.start.facts?.hadEffect = nil
            row.start.facts?.outline = nil
            let undoing = self.run.steps[WorkerFrame.undoPrefix + step.key]?.start.child
            row.start.childCall?.earlierRun = undoing ?? step.last.calledRun
            if self.undone.isUnknown(step.last) {
                (row.outcome, row.traits) = (.unknown, [.effect, .once])
                row.start.facts?.mayBeUndone = true
            }
        } else if failures.keys.contains(step.key) {
            row.set(.keepsEnd, false)
            let isCall = step.start.call != nil && !step.start.mayHaveFallback
            row.set(.mayStand, failures.unfollowed.contains(step.key) && !isCall)
        } else if !step.hasSucceeded {
            // If the step were not recognized, it would take effect beside its fallback.
            let hasFallback = step.start.mayHaveFallback && failures.hasFallback(step)
            if hasFallback { row.set(.effect) }
            let wasHandled = self.run.record.stall != nil && step.start.mayHaveFallback && failures.isFollowed(step)
            let stands = self.request.restarts || failures.isPast(step) || hasFallback || wasHandled
            row.set(.keepsEnd, stands && step.last.end?.error ?? .canceled != .canceled)
        } else if step.start.kind == .model, step.start.digest == nil || calls.wasAskedInVain(step.last, failures.keys)
        {
            row.set(.keepsEnd, calls.keptAnswers.contains(step.key) && !self.request.restarts)
        } else if !self.request.restarts {
            // A step that only ran beside the failure has not built on it.
            let isAside =
                step.start.isBeside == true
                || (cause?.key ?? self.run.record.stall?.step ?? "").hasPrefix(StepKey.branch(of: step.key)) == false
            if keepsAll || isAside || calls.keptAnswers.contains(step.key) { row.set(.keepsEnd) }
        }
        if self.undone.isAround(step.last) {
            row.traits.subtract([.keepsEnd, .mayStand])
            // Its own effect must not happen twice, and the one inside it must happen again. Only a person can decide.
            if row.outcome == .completed, row.has(.once) { row.outcome = .unknown }
        }
        return row
    }

    /// Returns true if the step is a copy too. The workspace and the account of network writes read only the copies.
    private mutating func add(_ row: EarlierStep, for step: TriedStep, isPinned: Bool) -> Bool {
        let hasWritten = step.last.hasWritten && !self.request.settled.concern(step.start)
        let isPinned = (isPinned || hasWritten) && !self.undone.contains(step.last)
        if isPinned {
            var step = step
            if hasWritten { step.change { $0.end = $0.endAfterWrites } }
            self.keep(step, isOptional: true, isLate: false)
        } else {
            self.unkept += step.steps
            if row.has(.keepsEnd), row.outcome != .completed { self.standing.append(step.last) }
        }
        var row = row
        if isPinned { row.set(.inPlace, false) }
        // The child of a fork's step still belongs to the run that was forked. An undone one is copied, since its
        // effects without an undo have stayed.
        let startsAnew = self.isFork && row.start.childCall != nil && row.outcome != .undone
        if !startsAnew, !isPinned || row.has(.once) && !hasWritten { self.table.append(row) }
        return isPinned
    }

    /// Changed code may give any key to another step. The steps of a run that waits for a settlement have matched it.
    private var loosensPlaces: Bool { self.request.acceptsChanges && self.run.record.stall?.doubts == nil }

    private mutating func keep(_ step: TriedStep, isOptional: Bool, isLate: Bool) {
        let (hasMatched, isLoose) = (self.run.record.stall?.doubts != nil, self.loosensPlaces)
        if !step.hasSucceeded, step.last.end?.error != .canceled { self.standing.append(step.last) }
        for var copy in step.steps where copy.end != nil {
            let isPinned = copy.isPinned
            let isProvisional = isLate || isLoose || !hasMatched && copy.start.facts?.isProvisional == true
            let inherited = copy.start.copy ?? .exact
            copy.start.facts?.isProvisional = isProvisional && !isPinned ? true : nil
            copy.start.copy =
                isOptional || inherited == .optional || isLate && isPinned && copy.start.kind != .steer
                ? .optional : isLoose ? .loose : inherited
            self.kept.append(copy)
        }
    }

    /// With the facts that only the whole journal shows, and without those that held only for this run.
    private func stamped(_ step: RunHistory.Step, _ calls: RetriedCalls, _ order: StepOrder) -> RunHistory.Step {
        var step = step
        var facts = step.start.facts ?? StepFacts()
        // The step around a copy is missing from the journal if the run has not reached it.
        if !step.isCopied || facts.scope == nil {
            facts.scope = step.start.scope {
                self.run.steps[$0].flatMap { $0.start.kind.isDecision ? nil : $0.start.effect }
            }
        }
        facts.rank = order.rank(of: step)
        (facts.claims, facts.isSettled) = (nil, nil)
        if calls.isApproved(step) || self.run.steps[step.start.key + StepKey.approvalSuffix]?.isConsent == true,
            step.start.childCall == nil
        {
            facts.isApproved = true
        }
        if step.start.childCall != nil, self.isFork || self.request.borrowsChildren { facts.isBorrowed = true }
        step.start.facts = facts
        return step
    }

    /// The rows of the run's own table that its steps have not replaced.
    package static func rows(leftBy run: RunHistory) -> [EarlierStep] {
        guard !run.earlier.isEmpty else { return [] }
        let table = StepTable(of: run)
        let own = Set(run.steps.values.map(\.start.effect))
        let resumed = Set(run.steps.values.filter { $0.start.child != nil }.map(\.start.effect))
        let stored = Set(run.earlier.map(\.slot))
        var rows = run.earlier.filter { $0.path?.first.map { !resumed.contains($0) } == true }
        for (index, var row) in table.rows.enumerated() where stored.contains(row.slot) && !own.contains(row.slot) {
            if table.claimed.contains(index) { (row.outcome, row.traits, row.end) = (.retired, [], nil) }
            row.set(.missed, false)
            if run.steps[row.start.key] != nil { row.set(.inPlace, false) }
            rows.append(row)
        }
        return rows
    }

    private func inheritedRows() -> [EarlierStep] {
        let keepsPlaces = self.table.allSatisfy { $0.has(.inPlace) }
        return Self.rows(leftBy: self.run).map { row in
            var row = row
            if !keepsPlaces { row.set(.inPlace, false) }
            if self.loosensPlaces { row.start.facts?.isProvisional = true }
            if self.request.borrowsChildren, row.start.childCall != nil { row.start.facts?.isBorrowed = true }
            return row
        }
    }

    private mutating func returnSignal(of step: RunHistory.Step) {
        guard step.start.kind == .signal, step.hasSucceeded, let name = step.start.name else { return }
        self.signals.append(RunSignal(name: name, input: step.end?.result ?? RawJSON.null))
    }

    /// The retry's exchange takes the place of this run's, so it must have all that the user has said.
    private func isSteering(_ step: RunHistory.Step) -> Bool {
        step.start.kind == .steer && step.hasSucceeded && self.run.status != .completed
    }

    /// Whether it is the named step, lies inside or around that, or has begun later.
    private static func isForked(_ step: RunHistory.Step, from named: RunHistory.Step, _ order: StepOrder) -> Bool {
        let (key, first) = (step.start.key, named.start.key)
        return key.hasPrefix(first + "/") || first.hasPrefix(key + "/") || order.hasBegun(step, since: named)
    }

    /// Only the end of the run has canceled such a step, so a replay would wait for it forever.
    private static func wasStopped(_ step: TriedStep, before all: [RunHistory.Step]) -> Bool {
        step.last.end?.error == .canceled && step.last.position ?? 0 > all.last?.index ?? 0
    }
}

extension StepStart.Child {
    init(resuming earlier: String?, like call: StepStart.Child) {
        self = call
        (self.earlierRun, self.run, self.isAwaited) = (earlier, nil, false)
    }
}

extension RunHistory.Step {
    /// A retry that has copied it cannot take it back.
    package var isPinned: Bool {
        self.hasWritten || self.start.kind != .agent && self.end?.findings?.workspace != nil
            || [.patch, .steer].contains(self.start.kind)
    }
}

extension [RunHistory.Step] {
    /// The index of the step with this key, or of the only one with this name.
    func position(of name: String) throws(MeshError) -> Int {
        if let index = self.firstIndex(where: { $0.start.key == name }) { return index }
        let named = self.indices.filter { self[$0].start.name == name && self[$0].start.of == nil }
        if named.count == 1 { return named[0] }
        let keys = (named.isEmpty ? [Int](self.indices) : named).map { self[$0].start.key }
        throw MeshError(
            .invalidArgument,
            named.isEmpty
                ? "the run has no step '\(name.prefix(64))'" : "the run has several steps '\(name.prefix(64))'",
            hint: keys.isEmpty ? "it has no steps at all" : "name one of: \(StepKey.list(keys, atMost: 50))")
    }
}
