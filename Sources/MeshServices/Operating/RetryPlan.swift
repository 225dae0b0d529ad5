internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshRuns

/// Which steps of a run a retry copies. The others are executed again.
struct RetryPlan {
    /// In order. Their `copy` says how a replay treats them.
    private(set) var kept: [RunHistory.Step] = []
    /// Steps whose children are retried in turn, so that these keep their own steps.
    private(set) var children: [RunHistory.Step] = []
    /// The signals that the other steps had received.
    private(set) var signals: [RunSignal] = []
    /// The keys of the steps that were undone, or of their first tries.
    private(set) var undone: [String] = []

    init(_ history: RunHistory, from name: String?, acceptsChanges: Bool) throws(MeshError) {
        let all = history.orderedSteps
        let steps = all.filter { $0.start.key != WorkerFrame.body && !$0.start.key.hasPrefix(WorkerFrame.undoPrefix) }
        // The last try of an undo says whether it worked.
        let undone = Set(
            all.filter { $0.start.kind == .undo && $0.hasSucceeded }
                .map { String(($0.start.of ?? $0.start.key).dropFirst(WorkerFrame.undoPrefix.count)) })
        var marks = [StepStart.Copy?](repeating: .exact, count: steps.count)
        var redone: Range<Int>?
        // A signal that the retry begins at is not received again, so that a better one can take its place.
        var discarded: Int?
        if let name {
            let cut = try Self.position(of: name, in: steps)
            let key = steps[cut].start.key
            discarded = cut
            for (index, other) in steps.map(\.start.key).enumerated()
            where index >= cut || other.hasPrefix(key + "/") || key.hasPrefix(other + "/") {
                marks[index] = nil
            }
        } else if let open = history.record.open {
            let cut = acceptsChanges ? nil : steps.firstIndex { $0.start.key == open.stall?.step }
            if let cut { Self.redo(cut..<cut + 1, of: steps, in: &marks) }
        } else if history.end?.error?.has(.invalidInput) == true, steps.last?.start.kind == .signal {
            (marks[steps.count - 1], discarded) = (nil, steps.count - 1)
        } else if let failures = Self.failures(in: steps, before: history.end) {
            Self.redo(failures, of: steps, in: &marks)
            redone = failures
        }
        var isAfterGap = false
        for (index, step) in steps.enumerated() {
            let isUndone = undone.contains(step.start.key) || step.start.of.map(undone.contains) == true
            guard let mark = marks[index], step.end != nil, !isUndone else {
                // A child behind a step that is executed again may not be called at all.
                let isDue = index >= redone?.lowerBound ?? .max && (!isAfterGap || step.start.isBeside == true)
                if index != discarded { self.leaveOut(step, retriesChild: isDue) }
                if isUndone, step.hasSucceeded { self.undone.append(step.start.of ?? step.start.key) }
                isAfterGap = isAfterGap || step.start.kind != .timeout
                continue
            }
            var step = step
            // What follows an undone step may have used its result.
            let isOptional = mark == .optional || step.start.copy == .optional || isAfterGap && !undone.isEmpty
            let inherited = step.start.copy ?? .exact
            step.start.copy = isOptional ? .optional : acceptsChanges ? .loose : inherited
            self.kept.append(step)
        }
    }

    private mutating func leaveOut(_ step: RunHistory.Step, retriesChild: Bool) {
        if step.start.kind == .signal, step.hasSucceeded, let name = step.start.name {
            self.signals.append(RunSignal(name: name, input: step.end?.result ?? RawJSON.null))
        }
        if retriesChild, step.start.child != nil, !step.hasSucceeded { self.children.append(step) }
    }

    /// Leaves out the steps in the range that did not succeed, and all that came of them. A step that only ran beside
    /// them is kept in case the function asks for it again.
    private static func redo(_ range: Range<Int>, of steps: [RunHistory.Step], in marks: inout [StepStart.Copy?]) {
        let last = steps[range.upperBound - 1]
        for (index, step) in steps.enumerated() {
            let isOuter = last.start.key.hasPrefix(step.start.key + "/")
            guard index >= range.lowerBound || isOuter else { continue }
            let isAside = step.start.isBeside == true || !last.start.key.hasPrefix(StepKey.branch(of: step.start.key))
            let isKept =
                step.hasSucceeded && !isOuter && step.start.key != last.start.key && (isAside || range.contains(index))
                && step.start.kind != .sleep && !step.start.kind.isDecision
            marks[index] = isKept ? .optional : nil
        }
    }

    /// From the first to the last of the failures that have ended the run. Nil if it failed outside its steps.
    private static func failures(in steps: [RunHistory.Step], before end: RunEnd?) -> Range<Int>? {
        func isSettled(_ step: RunHistory.Step) -> Bool {
            step.hasSucceeded && step.start.isBeside != true && ![.sleep, .timeout].contains(step.start.kind)
                && !step.start.kind.isDecision
        }
        let cause =
            steps.lastIndex { $0.start.key == end?.failedStep && !$0.hasSucceeded }
            ?? end?.guessFailedStep(among: steps)
        guard let last = cause ?? steps.lastIndex(where: { !$0.hasSucceeded }),
            cause != nil || !steps[last...].contains(where: isSettled)
        else { return nil }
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
            if isDecision(steps[index]) { break }
            let isInner = steps[index].start.key.hasPrefix(steps[last].start.key + "/")
            if isSettled(steps[index]), steps[index + 1].start.isBeside != true, !isInner { break }
            if !steps[index].hasSucceeded { first = index }
        }
        return first..<last + 1
    }

    private static func position(of name: String, in steps: [RunHistory.Step]) throws(MeshError) -> Int {
        if let index = steps.firstIndex(where: { $0.start.key == name }) { return index }
        let named = steps.indices.filter { steps[$0].start.name == name && steps[$0].start.of == nil }
        if named.count == 1 { return named[0] }
        let keys = (named.isEmpty ? Array(steps.indices) : named).map { steps[$0].start.key }
        let list = keys.prefix(50).joined(separator: ", ") + (keys.count > 50 ? " and \(keys.count - 50) more" : "")
        throw MeshError(
            .invalidArgument,
            named.isEmpty
                ? "the run has no step '\(name.prefix(64))'" : "the run has several steps '\(name.prefix(64))'",
            hint: keys.isEmpty ? "it has no steps at all" : "name one of: \(list)")
    }
}

extension RunHistory.Step {
    var hasSucceeded: Bool { self.end != nil && self.end?.error == nil }
}
