internal import MeshRuns
internal import MeshStore

/// What a child and its descendants have done that must not be repeated unasked. A stored format, like `JournalEntry`.
package struct EffectAccount: Codable, Equatable, Sendable {
    /// It travels in the child's end, and becomes part of an error's message.
    private static let linesMax = 8

    /// Something may have taken effect, and nothing more can be said.
    package static let unknown = EffectAccount(lines: [], hasOthers: true)
    package static let empty = EffectAccount(lines: [], hasOthers: nil)

    /// The most important effects, each with the start of its arguments and of its result.
    private(set) var lines: [String]
    /// There may be effects that it does not list.
    private(set) var hasOthers: Bool?

    private enum CodingKeys: String, CodingKey { case lines, hasOthers }

    package var isEmpty: Bool { self == .empty }

    fileprivate mutating func add(_ other: EffectAccount) {
        self.lines += other.lines
        if other.hasOthers == true || self.lines.count > Self.linesMax { self.hasOthers = true }
        self.lines = EffectRank.select(Self.linesMax, of: self.lines)
    }

    fileprivate mutating func add(_ call: ToolCall, result: String) {
        self.add(EffectAccount(lines: [String(call.line(withResult: result).trimmingPrefix("- "))], hasOthers: nil))
    }

    /// What the parent's model is told of a child that has not completed. Nil if it has had no effect.
    package func note(about agent: String) -> String? {
        guard !self.isEmpty else { return nil }
        let list = (self.lines + (self.hasOthers == true ? ["and perhaps others"] : [])).joined(separator: "; ")
        return "\(agent) did not complete, but its calls may have taken effect"
            + (self.lines.isEmpty ? "." : ": \(list)" + (list.hasSuffix(".") ? "" : "."))
    }
}

extension EffectAccount {
    /// The account that a child gives its parent.
    package init(of history: RunHistory, hasCompleted: Bool) {
        self = .empty
        let undone = history.undoneSteps
        let calls = CallRecord(history).calls.filter(\.isOwnEffect)
        let listed = Set(calls.flatMap(\.steps).map(\.start.key))
        let byLastStep = Dictionary(grouping: calls.filter { $0.state != .undone }) { $0.steps.last?.start.key }
        for step in history.orderedSteps where !undone.contains(step.start.key) {
            for call in byLastStep[step.start.key] ?? [] { self.add(call.request, result: call.result) }
            if let account = step.account { self.add(account) }
            self.add(EffectAccount(lines: step.writes.map(\.brief), hasOthers: nil))
            guard step.start.once == true, !listed.contains(step.start.key) else { continue }
            let call = ToolCall(id: "", name: step.start.name ?? step.start.kind.rawValue, arguments: "")
            let isKnown = step.end?.isInterrupted == false
            self.add(call, result: isKnown ? step.end?.error.map { "Error: \($0)" } ?? step.resultText : "unknown")
        }
        // The journal lacks the steps of the runs before a continuation, and those that a retry has not reached again.
        let lineage = history.record.lineage
        let hasEarlier = lineage?.begun != nil || StepTable(of: history).unclaimedEffects.contains { $0.has(.once) }
        if lineage?.continuedFrom != nil || !hasCompleted && hasEarlier { self.add(.unknown) }
        if !self.isEmpty, history.hidesCalls { self = .unknown }
    }
}

extension RunRecord {
    /// Neither it nor a run that it continues has begun a step. A closing attempt has no entry in the journal.
    package var hasNoSteps: Bool {
        self.journal.count <= 1 + (self.open?.closing == nil ? self.attempts : 0) && self.lineage?.begun == nil
            && self.lineage?.continuedFrom == nil
    }
}

extension RunHistory {
    /// Whether the reader of its parent's answer may be one who must not read its steps.
    ///
    /// A run does not record its owner's role, so only the mesh's admin is known to read a worker's steps.
    fileprivate var hidesCalls: Bool {
        self.record.tags?.isGuarded == true || self.isWorkers && self.record.owner != nil
            || self.steps.values.contains { $0.start.isUnrecorded == true }
    }
}

extension RunHistory.Step {
    /// Nil unless the step has started a child. One that has not completed and has given no account may have done anything.
    package var account: EffectAccount? {
        guard self.start.kind == .agent, self.start.isWait == true else { return nil }
        return Self.account(in: self.end, at: self.start.key)
    }

    /// Nil unless its child has not completed, and may have had an effect.
    package var accountNote: String? {
        self.end == nil || self.end?.error != nil ? self.account?.note(about: self.start.name ?? "the agent") : nil
    }

    package static func account(in end: StepEnd?, at key: String) -> EffectAccount {
        guard !key.hasSuffix(StepKey.classifierSuffix), end?.effects != .undone else { return .empty }
        return end?.account ?? (end == nil || end?.error != nil ? .unknown : .empty)
    }
}
