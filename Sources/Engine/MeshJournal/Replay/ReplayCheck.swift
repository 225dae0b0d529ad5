internal import MeshRuns
package import MeshWorkers

/// Follows a worker's replay, and says which recorded steps it must ask for before it may do anything new.
///
/// A step's branch is its key up to the last slash. With unchanged code only a step's own branch counts, and only if the
/// function itself has made that branch: a library's tasks need not be the same in each execution. Changed code may
/// also have moved a step to another branch, so then all branches count. A retry's copies may be those of other code even
/// if it counts as unchanged, since a run belongs to new code from that code's first step on.
package struct ReplayCheck: Sendable {
    /// How long a new step waits without progress, for its own branch and for the others.
    package static let timeouts = (own: Duration.seconds(2), others: Duration.seconds(10))
    private struct Expected {
        var start: StepStart
        var index: Int
        var hasEnded: Bool
        /// It counts only in its own branch, which may have lost a race, or be inside a step that takes long to get there.
        var isOptional: Bool
        /// It is a copy in one of the function's own branches, and is an effect or shows its input.
        var isComparable: Bool
    }

    package let isChanged: Bool
    package var swaps = SwappedInputs()
    /// The steps that the replay has not asked for yet, by their branches and keys.
    private var expected: [Substring: [String: Expected]] = [:]
    private var hasCopies = false
    /// The keys around those steps that the journal lacks.
    private var unrecordedKeys: Set<String> = []
    /// The journal index of the latest step that it has asked for.
    private var reached = 0
    /// Likewise of the latest recorded step that a worker has executed, until the function takes a new step.
    private var lastExecuted = 0
    package private(set) var progress = ContinuousClock.now

    package init(_ history: RunHistory, for code: WorkerVersion?) {
        // An SDK that reports no source may have written the journal with any code.
        let isUnknown = history.record.writer?.source == nil && code?.source != nil && !history.steps.isEmpty
        self.isChanged = isUnknown || code?.differs(from: history.record.writer) == true
        for (key, step) in history.steps {
            let outerKeys = StepKey.outerKeys(of: key)
            let outer = outerKeys.compactMap { history.steps[$0] }
            guard key != WorkerFrame.body, ![.patch, .timeout, .refused].contains(step.start.kind),
                !step.start.isNodes,
                step.end?.error != .canceled, step.start.copy ?? .exact == .exact,
                step.start.facts?.isProvisional != true, outer.allSatisfy({ $0.end == nil })
            else { continue }
            self.expected[StepKey.branch(of: key), default: [:]][key] = Expected(
                start: step.start, index: step.index, hasEnded: step.end != nil, isOptional: !outer.isEmpty,
                isComparable: step.isCopied && StepKey.isPlain(StepKey.branch(of: key))
                    && (step.hasEffect || StepTable.showsInput(step.start)))
            self.hasCopies = self.hasCopies || step.isCopied
            self.unrecordedKeys.formUnion(outerKeys.filter { history.steps[$0] == nil })
            if step.end != nil, step.start.isWait != true { self.lastExecuted = max(self.lastExecuted, step.index) }
        }
    }

    /// The function has taken a step, so it has accepted its input.
    var hasMatched: Bool { self.reached > 0 }

    /// No new step has to wait, and none can stall the run.
    package var isOver: Bool { self.expected.isEmpty && self.swaps.isEmpty }

    /// An earlier execution has come further.
    package var isBehind: Bool { self.reached < self.lastExecuted }

    /// The node has answered a recorded step late, so the function has not been silent.
    package mutating func noteProgress() { self.progress = .now }

    package mutating func noteNewStep(_ start: StepStart) {
        self.reached = max(self.reached, 1)
        let inner = self.innerSteps(of: start).map(\.start.key)
        if inner.isEmpty { self.lastExecuted = 0 } else { self.progress = .now }
        for key in inner { self.expected[StepKey.branch(of: key)]?[key]?.isOptional = true }
    }

    /// The expected steps inside a step that was interrupted before its start was recorded. Only its function
    /// can ask for them.
    private func innerSteps(of start: StepStart?) -> [Expected] {
        guard let start, start.hasFunction, self.unrecordedKeys.contains(start.key) else { return [] }
        let prefix = start.key + "/"
        // An approval comes before its step.
        return self.expected.flatMap { $0.key.utf8.starts(with: prefix.utf8) ? Array($0.value.values) : [] }
            .filter { $0.start.key != start.key + StepKey.approvalSuffix }
    }

    package mutating func match(_ step: RunHistory.Step) {
        let branch = StepKey.branch(of: step.start.key)
        self.reached = max(self.reached, step.index)
        self.progress = .now
        self.expected[branch]?[step.start.key] = nil
        if self.expected[branch]?.isEmpty == true { self.expected[branch] = nil }
        guard step.start.kind.isDecision else { return }
        // Python's branches may be calls that have their keys from the branch around them. Its decisions have a digest.
        if step.start.digest != nil {
            self.exempt { $0.index < step.index && StepKey.branch(of: $0.start.key) == branch }
        }
        for (inner, steps) in self.expected where inner != branch && inner.hasPrefix(branch) {
            for (key, other) in steps where other.index < step.index { self.expected[inner]?[key]?.isOptional = true }
        }
    }

    /// The function has read the step's result. Python goes on to ask for a decision once its branch has been replayed.
    package mutating func peek(at step: RunHistory.Step?) {
        guard let step, step.end != nil, step.start.digest == nil || !step.start.kind.isDecision
        else { return }
        self.match(step)
    }

    /// These copies are no longer in the journal.
    package mutating func forget(_ keys: [String]) {
        let keys = Set(keys)
        if !keys.isEmpty { self.exempt { keys.contains($0.start.key) } }
    }

    package mutating func skip(prefix: String) {
        self.progress = .now
        self.exempt { $0.start.key.hasPrefix(prefix) }
    }

    private mutating func exempt(where isExempt: (Expected) -> Bool) {
        self.expected = self.expected.compactMapValues { steps in
            let rest = steps.filter { !isExempt($0.value) }
            return rest.isEmpty ? nil : rest
        }
    }

    /// How long the step may wait for the replay; nil if it need not. No step stands for the end of the function.
    package func timeout(for step: StepStart?) -> Duration? {
        guard !self.expected.isEmpty else { return nil }
        let precedes = self.precedence(to: step)
        if self.ownBlockers(of: step).contains(where: precedes) { return Self.timeouts.own }
        return self.otherBlockers(of: step).contains(where: precedes) ? Self.timeouts.others : nil
    }

    /// Why the code cannot go on with this step, or end.
    package func stall(at step: StepStart?) -> RunStall? {
        let precedes = self.precedence(to: step)
        let own = self.ownBlockers(of: step).filter(precedes).min { $0.index < $1.index }
        guard let missed = own ?? self.otherBlockers(of: step).filter(precedes).min(by: { $0.index < $1.index })
        else { return nil }
        let action = step.map { "takes the new step \($0.key)" } ?? "ends"
        return RunStall(at: missed.start.key, "the code \(action) where the journal has step \(missed.start.key)")
    }

    /// Which steps may hold this one back. A replay may ask for the others only once an interrupted step has resumed.
    private func precedence(to step: StepStart?) -> (Expected) -> Bool {
        guard let first = self.innerSteps(of: step).map(\.index).min() else { return { _ in true } }
        return { $0.hasEnded && $0.index < first }
    }

    private func ownBlockers(of step: StepStart?) -> AnyCollection<Expected> {
        let key = step?.key ?? ""
        // A recorded step is never executed, so nothing new belongs inside it.
        let outer = StepKey.outerKeys(of: key).compactMap { self.expected[StepKey.branch(of: $0)]?[$0] }
        if case let ended = outer.filter(\.hasEnded), !ended.isEmpty { return AnyCollection(ended) }
        let branch = StepKey.branch(of: key)
        guard let steps = self.expected[branch], self.isChanged || StepKey.isPlain(branch) else {
            return AnyCollection([])
        }
        return AnyCollection(steps.values)
    }

    /// A branch that the replay has passed may have been canceled on the way, so it counts only for a step that has moved.
    private func otherBlockers(of step: StepStart?) -> some Sequence<Expected> {
        (self.isChanged || self.hasCopies ? self.expected : [:]).lazy.flatMap { branch, steps in
            steps.values.lazy.filter { other in
                guard !other.isOptional else { return false }
                let isAlike = other.start.name == step?.name && other.start.digest == step?.digest
                guard self.isChanged else { return isAlike && other.isComparable && other.start.kind == step?.kind }
                return isAlike || other.index > self.reached || (step?.key ?? "").hasPrefix(branch)
            }
        }
    }
}

/// The structure of the keys that the SDKs give their steps.
package enum StepKey {
    /// Ends the key of a guardrail's call of its classifier.
    package static let classifierSuffix = "/classifier"
    /// Ends the key of the question whether a tool call may execute.
    package static let approvalSuffix = "/approval"

    package static func branch(of key: String) -> Substring { key.lastIndex(of: "/").map { key[...$0] } ?? "" }

    /// The keys that steps around this one would have.
    package static func outerKeys(of key: String) -> [String] {
        key.utf8.indices.filter { key.utf8[$0] == UInt8(ascii: "/") }.map { String(key[..<$0]) }
    }

    /// The branch is made of the function's own tasks, races and sequences.
    package static func isPlain(_ branch: Substring) -> Bool {
        branch.split(separator: "/").allSatisfy {
            $0.allSatisfy(\.isNumber) || StepKind(String($0.prefix { $0 != "#" })).isDecision
        }
    }
}
