internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

/// The failures and the worker's hints from which an attempt derives the `StepFacts` of its steps.
struct FactSources {
    /// What a worker's frame says about its step beyond `StepStart`.
    struct Hint {
        /// The key of the outcome after which the function has asked for it.
        var cause: String?
        var isHidden = false
        var isRead = false
        /// See `StepFacts.trigger`.
        var trigger: String?
        /// The key of the previous round of its chat.
        var previous: String?
    }

    private var failures: SeenFailures
    /// The hints for the steps that have no facts yet, by their keys.
    private var hints: [String: Hint] = [:]

    init(in history: RunHistory) { self.failures = SeenFailures(in: history) }

    var hasFailures: Bool { !self.failures.isEmpty }

    mutating func note(_ hint: Hint, at key: String) { self.hints[key] = hint }
    mutating func noteRead(at key: String) { self.hints[key, default: Hint()].isRead = true }
    mutating func noteCancel(of key: String) { self.failures.noteFailure(of: key, isCancel: true) }

    /// Returns true if the function sees a failure.
    mutating func note(_ end: StepEnd, of start: StepStart) -> Bool {
        if start.kind != .model, !start.kind.isDecision { self.failures.noteEnd(of: start.key) }
        guard let error = end.error, !start.kind.isBesideModel else { return false }
        self.failures.noteFailure(of: start.key, isCancel: error == .canceled)
        return true
    }

    /// Call it once for each step that the function asks for.
    mutating func facts(of start: StepStart, item: String?, in history: RunHistory, _ retry: RetryState?) -> StepFacts {
        let hint = self.hints.removeValue(forKey: start.key)
        var facts = StepFacts()
        if start.firstKey == start.key {
            let known = history.steps[start.key]
            let isReplayed = known.map { !$0.isCopied || retry?.hasNewFailure != true } == true
            let follows = !isReplayed || known?.isCopied == true && known?.start.facts?.saw != nil
            facts.saw = self.failures.note(start, after: hint?.cause, isFollowing: follows && !start.isBookkeeping)
            // A step that begins again after a crash keeps what it had seen.
            if let known, !known.isCopied { facts.saw = known.start.facts?.saw ?? facts.saw }
        }
        facts.sharesBranch = hint?.cause == nil ? nil : true
        facts.isHidden = hint?.isHidden == true ? true : nil
        facts.isRead = hint?.isRead == true ? true : nil
        facts.trigger = hint?.trigger
        facts.item = item ?? start.purpose?.arguments.map { String(digest($0).prefix(12)) }
        // A round of a chat has only its new messages in its digest.
        if let previous = hint?.previous { facts.item = retry?.slots[previous] ?? previous }
        return facts
    }
}
