internal import MeshAPI
internal import MeshCore
internal import MeshRuns

/// Which steps a retry copies if the run has no `StepFacts`. The others are executed again.
struct PositionalPlan {
    /// In order. Their `copy` says how a replay treats them.
    private(set) var kept: [RunHistory.Step] = []
    /// Steps whose children are retried in turn, so that these keep their own steps.
    private(set) var children: [RunHistory.Step] = []
    /// Those steps are in `kept` instead, and each child is retried when the function reaches it.
    private(set) var defersChildren = false
    /// The keys of unkept calls that a task made after its own failure. Their children are retried only if the task
    /// calls them again, since it may take another way this time.
    private(set) var conditionalChildren: Set<String> = []
    /// The signals that the other steps had received.
    private(set) var signals: [RunSignal] = []
    /// The steps that are not copied.
    private(set) var unkept: [RunHistory.Step] = []
    /// The steps that must not execute again if they are marked `once`.
    private(set) var begun: [StepStart] = []
    /// The row of a batch that was named. It starts anew, and the other rows are retried as usual.
    private(set) var repeatedRow: RunHistory.Step?
    /// Another kind of step was named to retry from.
    private(set) var isFork = false
    private(set) var acceptsChanges = false
    /// The keys of the steps that were undone, and of their first tries.
    private let undoneSteps: UndoneSteps
    private var undoneKeys: Set<String> { self.undoneSteps.keys }

    /// Those of the first tries only.
    var undone: [String] {
        self.unkept.filter { self.isUndone($0) && $0.hasSucceeded }.map(\.start.effect)
    }

    var writes: RetriedWrites {
        RetriedWrites(
            kept: self.kept, unkept: self.unkept + [self.repeatedRow].compactMap(\.self), undone: self.undoneSteps,
            isFork: self.isFork)
    }

    /// Keeps nothing.
    init(restarting history: RunHistory) {
        self.undoneSteps = UndoneSteps(in: history)
        self.unkept = Self.steps(of: history)
        self.begun = self.unkept.filter(\.mayForbidRepeat).map(\.start)
    }

    /// - Parameter holdsChildren: false if the retry could not store its `conditionalChildren`.
    init(_ history: RunHistory, from name: String?, acceptsChanges: Bool, holdsChildren: Bool = true) throws(MeshError)
    {
        self.undoneSteps = UndoneSteps(in: history)
        self.isFork = name != nil && history.record.rows == nil
        self.acceptsChanges = acceptsChanges
        var steps = Self.steps(of: history)
        if history.record.rows != nil {
            if let name { self.repeatedRow = steps.remove(at: try steps.position(of: name)) }
            self.kept = steps.filter(\.hasSucceeded)
            self.children = steps.filter { !$0.hasSucceeded && $0.start.child != nil }
            self.deferChildren(after: history.count)
            return
        }
        if let stop = history.end?.stopIndex { Self.markLate(&steps, since: stop) }
        let calls = RetriedCalls(history)
        var marks = [StepStart.Copy?](repeating: .exact, count: steps.count)
        var redone: Range<Int>?
        // A signal that the retry begins at is not received again, so that a better one can take its place.
        var discarded: Int?
        if let name {
            let cut = try steps.position(of: name)
            let key = steps[cut].start.key
            discarded = cut
            func isLater(_ index: Int) -> Bool {
                guard let turn = steps[index].start.turn, let named = steps[cut].start.turn else { return index >= cut }
                return turn >= named
            }
            for (index, other) in steps.map(\.start.key).enumerated()
            where isLater(index) || other.hasPrefix(key + "/") || key.hasPrefix(other + "/") {
                marks[index] = nil
            }
        } else if let open = history.record.open {
            let cut = acceptsChanges ? nil : steps.firstIndex { $0.start.key == open.stall?.step }
            if let cut { Self.redo(cut..<cut + 1, of: steps, calls, in: &marks) }
        } else if history.end?.error?.has(.invalidInput) == true, steps.last?.start.kind == .signal {
            (marks[steps.count - 1], discarded) = (nil, steps.count - 1)
        } else if let failures = Self.failures(in: steps, calls, before: history.end) {
            Self.redo(failures, of: steps, calls, in: &marks)
            Self.keepEarlierTries(in: failures, of: steps, in: &marks)
            redone = failures
        }
        var isAfterGap = false
        // For each task, the position of its first failure that the retry executes again.
        var firstFailures: [Substring: Int] = [:]
        var hasLeftOutFiles = false
        var askedAgain: Set<String> = []
        let firstUndone = steps.filter(self.isUndone).compactMap(\.position).min() ?? .max
        for (index, step) in steps.enumerated() {
            let isRequested = self.isFork && marks[index] == nil
            // Only the end of the run has canceled such a step, so a replay would wait for it forever.
            if self.isFork, step.end?.error == .canceled, step.position ?? 0 > steps[steps.count - 1].index {
                marks[index] = nil
            }
            // The retry's exchange takes the place of this run's, so it must have all that the user has said.
            if step.start.kind == .steer, step.hasSucceeded, history.status != .completed { marks[index] = .exact }
            // Cuts that could not make a request fit have left out too much for a larger model.
            if step.start.kind == .cut, let model = StepKey.outerKeys(of: step.start.key).last,
                history.steps[model]?.end?.error?.has(.modelContextLength) == true
            {
                marks[index] = nil
            }
            // A step's snapshot has the changes of all steps before it, also of one that is executed again.
            let change = step.start.kind == .agent ? nil : step.end?.findings?.workspace
            if change != nil, hasLeftOutFiles { marks[index] = nil }
            var step = step
            if !isRequested, marks[index] == nil, step.start.once == true, step.hasSucceeded {
                marks[index] = .optional
            }
            if !isRequested, step.hasWritten, marks[index] == nil || step.end == nil {
                (marks[index], step.end) = (.optional, step.endAfterWrites)
            }
            // A call that writes files has no effect outside the workspace.
            if !isRequested, marks[index] == nil, change == nil, let end = calls.endToKeep(of: step) {
                (marks[index], step.end) = (.optional, end)
            }
            if self.undoneSteps.isAround(step) { marks[index] = nil }
            guard let mark = marks[index], step.end != nil, !self.isUndone(step) else {
                self.unkept.append(step)
                if step.start.kind == .model { askedAgain.insert(step.start.key) }
                hasLeftOutFiles = hasLeftOutFiles || change != nil
                if step.mayForbidRepeat, !isRequested { self.begun.append(step.start) }
                // A child behind a step that is executed again may not be called at all, unless a kept answer asks for it.
                let isAskedFor = step.start.call.map { $0.isPart != true && !askedAgain.contains($0.step) } == true
                let isDue =
                    index >= redone?.lowerBound ?? .max && (!isAfterGap || step.start.isBeside == true || isAskedFor)
                    && step.index < firstUndone
                let task = StepKey.branch(of: step.start.key)
                let followsFailure = holdsChildren && !isAskedFor && firstFailures[task] ?? .max < step.index
                if step.end?.error != nil { firstFailures[task] = firstFailures[task] ?? step.position }
                if index != discarded {
                    self.leaveOut(step, retriesChild: isDue && !self.isUndone(step), onlyIfCalled: followsFailure)
                }
                isAfterGap = isAfterGap || step.start.kind != .timeout
                continue
            }
            // What follows an undone step may have used its result, and a model that is asked again may make other calls.
            let mayDiffer =
                isAfterGap && !self.undoneKeys.isEmpty
                || !step.start.kind.isBesideModel && !askedAgain.isDisjoint(with: StepKey.outerKeys(of: step.start.key))
            let isOptional = mark == .optional || step.start.copy == .optional || mayDiffer
            let inherited = step.start.copy ?? .exact
            step.start.copy = isOptional ? .optional : acceptsChanges ? .loose : inherited
            self.kept.append(step)
            if isOptional, step.start.once == true, step.mayForbidRepeat { self.begun.append(step.start) }
        }
        guard self.children.count + self.conditionalChildren.count > AgentLimits.openStepsMax else { return }
        // A deferred child also waits for its call, and takes no room in the lineage.
        self.children += self.unkept.filter { self.conditionalChildren.contains($0.start.key) }
        self.conditionalChildren = []
        self.deferChildren(after: history.count)
    }

    /// They come last in the journal, so that its readers have few steps open at a time.
    private mutating func deferChildren(after count: Int) {
        let keys = Set(self.children.map(\.start.key))
        self.unkept.removeAll { keys.contains($0.start.key) }
        for var step in self.children {
            let earlier = step.start.child
            step.start.childCall?.earlierRun = earlier
            step.start.childCall?.run = nil
            step.start.childCall?.isAwaited = false
            step.start.copy = .resumed
            step.end = nil
            step.position = nil
            step.index = count + step.index
            self.kept.append(step)
        }
        self.children = []
        self.defersChildren = true
    }

    func isUndone(_ step: RunHistory.Step) -> Bool { self.undoneSteps.contains(step) }

    private static func steps(of history: RunHistory) -> [RunHistory.Step] {
        // The children that a fork has copied still belong to the run that it was forked from.
        let lineage = history.record.lineage
        let ownsCopies = history.record.parent != nil || lineage?.origin.map { $0 == lineage?.earlier?.first } == true
        return ReplayNote.orderedSteps(of: history).filter {
            $0.start.key != WorkerFrame.body && !$0.start.key.hasPrefix(WorkerFrame.undoPrefix)
        }.map { step in
            // The run may have ended before it came to retry a child, or with the error of a child that it has copied.
            let mayResume = step.start.copy ?? .resumed == .resumed || ownsCopies && step.start.copy != .optional
            guard let earlier = step.start.earlierChild, !step.hasSucceeded, mayResume else { return step }
            var step = step
            if step.start.child == nil { step.start.childCall?.run = earlier }
            step.start.childCall?.isAwaited = true
            return step
        }
    }

    /// A short step enters the journal only when it ends, which may be after the run's stop has ended a concurrent step.
    /// It is not the function's reaction to that.
    private static func markLate(_ steps: inout [RunHistory.Step], since stop: Int) {
        guard let stopped = steps.firstIndex(where: { !$0.hasSucceeded && $0.position ?? stop >= stop }) else { return }
        let isConcurrent = steps[stopped].start.isBeside == true
        for index in stopped..<steps.count where steps[index].hasSucceeded {
            if isConcurrent || steps[index].index >= stop { steps[index].start.isBeside = true }
        }
    }

    private mutating func leaveOut(_ step: RunHistory.Step, retriesChild: Bool, onlyIfCalled: Bool) {
        if step.start.kind == .signal, step.hasSucceeded, let name = step.start.name {
            self.signals.append(RunSignal(name: name, input: step.end?.result ?? RawJSON.null))
        }
        guard retriesChild, step.start.child != nil, !step.hasSucceeded else { return }
        if onlyIfCalled {
            self.conditionalChildren.insert(step.start.key)
        } else {
            self.children.append(step)
        }
    }

    /// Leaves out the steps in the range that did not succeed, and all that came of them. A step that only ran beside
    /// them is kept in case the function asks for it again.
    private static func redo(
        _ range: Range<Int>, of steps: [RunHistory.Step], _ calls: RetriedCalls, in marks: inout [StepStart.Copy?]
    ) {
        let last = steps[range.upperBound - 1]
        let answer = last.start.call?.step
        for (index, step) in steps.enumerated() {
            let isOuter =
                last.start.key.hasPrefix(step.start.key + "/") && !step.hasRequested(unsent: last)
                && !calls.keptAnswers.contains(step.start.key)
            guard index >= range.lowerBound || isOuter else { continue }
            let isAside =
                step.start.isBeside == true || step.hasBegunWith(last, in: answer)
                || !last.start.key.hasPrefix(StepKey.branch(of: step.start.key))
            let isKept =
                step.hasSucceeded && !isOuter && step.start.key != last.start.key && (isAside || range.contains(index))
                && step.start.kind != .sleep && !step.start.kind.isDecision
            marks[index] = isKept ? .optional : nil
        }
    }

    /// If a branch has called a concurrent child again after a pause, only the last try counts.
    private static func keepEarlierTries(
        in range: Range<Int>, of steps: [RunHistory.Step], in marks: inout [StepStart.Copy?]
    ) {
        for branch in Dictionary(
            grouping: range.lowerBound..<steps.count, by: { StepKey.branch(of: steps[$0].start.key) }
        ).values
        where branch.contains(where: { steps[$0].start.isBeside == true || steps[$0].sequence != nil }) {
            for place in branch.indices.dropLast(2) {
                let first = steps[branch[place]]
                let pause = steps[branch[place + 1]]
                let next = steps[branch[place + 2]].start
                guard first.start.kind == .agent, first.end?.error != nil, pause.start.kind == .sleep,
                    first.start.name == next.name, first.start.digest == next.digest
                else { continue }
                for index in branch[place...place + (steps[branch[place + 2]].hasSucceeded ? 2 : 1)] {
                    marks[index] = .optional
                }
            }
        }
    }

    /// From the first to the last of the failures that have ended the run. Nil if it failed outside its steps.
    private static func failures(in steps: [RunHistory.Step], _ calls: RetriedCalls, before end: RunEnd?)
        -> Range<Int>?
    {
        let cause =
            steps.lastIndex { $0.start.key == end?.failedStep && !$0.hasSucceeded }
            ?? end?.guessFailedStep(among: steps)
        if cause == nil, end?.error.map(Self.refusesModelAnswer) == true,
            let answer = steps.lastIndex(where: { $0.start.kind == .model && $0.hasSucceeded })
        {
            return answer..<answer + 1
        }
        guard let last = cause ?? steps.lastIndex(where: { !$0.hasSucceeded && !$0.start.kind.isBesideModel }) else {
            return nil
        }
        let answer = steps[last].start.call?.step
        func isSettled(_ step: RunHistory.Step) -> Bool {
            let overlaps = step.hasBegunWith(steps[last], in: answer)
            return step.hasSucceeded && step.start.isBeside != true && ![.sleep, .timeout].contains(step.start.kind)
                && !step.start.kind.isDecision && !step.start.kind.isBesideModel && !overlaps
                && (step.sequence == nil || step.sequence != steps[last].sequence)
        }
        guard cause != nil || !steps[last...].contains(where: isSettled) else { return nil }
        func isDecision(_ step: RunHistory.Step) -> Bool {
            step.hasSucceeded && step.start.kind.isDecision
        }
        // The loser of a race has not failed.
        if cause == nil, steps[last].end?.error == .canceled,
            steps[last...].contains(where: { isDecision($0) && $0.start.kind == .race })
        {
            return nil
        }
        var first = last
        for index in (0..<last).reversed() {
            if isDecision(steps[index]) || steps[index].hasRequested(unsent: steps[last]) { break }
            let isInner = steps[index].start.key.hasPrefix(steps[last].start.key + "/")
            // An answer precedes its calls, even if the journal marks all of them as concurrent.
            let isAnswer = steps[index].start.key == answer || calls.keptAnswers.contains(steps[index].start.key)
            let precedesNext = steps[index + 1].start.isBeside != true || isAnswer
            if isSettled(steps[index]), precedesNext, !isInner { break }
            if !steps[index].hasSucceeded { first = index }
        }
        return first..<last + 1
    }

    /// The model's step has succeeded, but a replay of its answer would fail again. Every SDK begins the message so.
    private static func refusesModelAnswer(_ error: AgentError) -> Bool {
        let isOfModel = ["the model's answer", "tool_choice"].contains(where: error.message.hasPrefix)
        return error.has(.invalidPlan) || error.has(.invalidOutput) && isOfModel
    }
}

extension AgentService {
    func positionalPlan(_ run: RunHistory, from step: String?, acceptsChanges: Bool) throws(MeshError) -> PositionalPlan
    {
        let holdsChildren = self.engine.mesh.supports(.callRecords)
        return try PositionalPlan(run, from: step, acceptsChanges: acceptsChanges, holdsChildren: holdsChildren)
    }
}

extension RunHistory.Step {
    /// Among steps that begin together, the one without `isBeside` may enter the journal last. A short call enters it
    /// only when it ends, which may be after a cancel has ended another call of the same answer.
    fileprivate func hasBegunWith(_ other: RunHistory.Step, in answer: String?) -> Bool {
        guard other.start.isBeside == true, self.index > other.index else { return false }
        if let answer, other.end?.error == .canceled, self.start.call?.step == answer { return true }
        return self.index < other.position ?? 0
    }

    /// It is the model's answer that led to a call which lacked a secret. That very call is due, and may be approved.
    fileprivate func hasRequested(unsent call: RunHistory.Step) -> Bool {
        self.start.kind == .model && self.hasSucceeded && call.start.key.hasPrefix(self.start.key + "/")
            && call.end?.error?.has(.secretUnavailable) == true
    }

    /// The `traverse` or `sequence` whose item it calls. Items are independent, even if they did not overlap in time.
    fileprivate var sequence: ArraySlice<Substring>? {
        let outer = self.start.key.split(separator: "/").dropLast(2)
        return self.start.kind == .agent && outer.last?.hasPrefix("sequence#") == true ? outer : nil
    }

    /// A `once` step that has reported its own failure is tried again. Journals of 0.2.0 do not have the mark.
    fileprivate var mayForbidRepeat: Bool {
        guard self.end?.error == nil || self.end?.isInterrupted == true else { return false }
        return self.start.once ?? (self.start.isOrdered == nil && [.step, .tool].contains(self.start.kind))
    }
}

extension RetriedCalls {
    /// The end that a retry gives a step which it would execute again. Nil unless that would repeat an effect.
    fileprivate func endToKeep(of step: RunHistory.Step) -> StepEnd? {
        guard let call = self.effects[step.start.key] else { return nil }
        if step.hasSucceeded { return step.start.node == nil ? step.end : nil }
        guard call.state == .unknown, !Self.mayGoOn(step, for: call) else { return nil }
        let reason = step.start.once == true ? "it is marked 'once'" : "it was approved once"
        let error = AgentError(
            .outcomeUnknown, "\(call.request.name) has begun in an earlier run, and may or may not have taken effect",
            hint: "\(reason), so it was not executed again")
        var end = StepEnd(key: step.start.key, error: error, at: wallClock())
        end.account = step.end?.account
        return end
    }

    /// Whether something else keeps the step from repeating what it has done.
    private static func mayGoOn(_ step: RunHistory.Step, for call: CallEntry) -> Bool {
        switch step.start.action {
        // `Lineage.begun` names it.
        case .node(let once): once
        case .worker: call.isGuardedInside
        // The child's retry keeps its steps, but a function may have had its effect outside them.
        case .child(let child): !child.isOnce
        case .wait: true
        }
    }
}
