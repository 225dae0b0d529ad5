internal import MeshAPI
package import MeshRuns

/// Follows a replay through the steps that a retry has copied. Their inputs may have the id of an earlier run.
package struct CopiedSteps: Sendable {
    /// The function has read its run's id, and may have derived inputs from it.
    package var hasReadID = false

    package init() {}

    /// The step and its prompt as the run that executed `known` would have asked for them.
    package func earlierForm(
        of start: StepStart, prompt: String?, like known: StepStart, in history: RunHistory, isChanged: Bool
    ) -> (start: StepStart, prompt: String?) {
        var start = start
        // A resumed child keeps the digest that its idempotency keys are derived from.
        if known.facts?.claims != nil, start.earlierDigests.contains(known.digest ?? "") { start.digest = known.digest }
        guard known.copy != nil else { return (start, prompt) }
        let plainPart = known.digest?.prefix { $0 != "." }
        // The input of an optional step may come from a step that was executed again.
        if start.digest == known.digest || start.earlierDigests.contains(known.digest ?? "")
            || self.hasReadID && !isChanged && known.copy != .optional && prompt == nil
        {
            start.digest = known.digest
        } else if let similar = start.earlierDigests.first(where: { $0.prefix { $0 != "." } == plainPart }) {
            start.digest = similar
        }
        let asked = history.question(at: start.key)?.prompt
        return (start, prompt.map { Self.earlierForms(of: $0, in: history).first { $0 == asked } ?? $0 })
    }

    /// The text with the id of each earlier run in place of this run's, also where that is shortened.
    package static func earlierForms(of text: @autoclosure () -> String, in history: RunHistory) -> [String] {
        guard let earlier = history.record.lineage?.earlier else { return [] }
        let text = text()
        let id = history.record.undoneRun ?? history.id
        guard text.contains(id.prefix(8)) else { return [] }
        return earlier.map { text.replacing(run: id, with: $0) }
    }
}

extension RunHistory.Step {
    /// Whether a retry has copied it, and the function need not ask for it under its key.
    var isSpare: Bool { self.start.copy == .optional || self.start.copy == .loose }

    package var hasEffect: Bool {
        self.end != nil && self.end?.error == nil
            && ([.step, .tool, .agent, .actor].contains(self.start.kind) || self.start.isSwiftStep)
    }
}

extension StepStart {
    /// Such a step has its name as its kind, and no input.
    var isSwiftStep: Bool {
        self.turn != nil && self.name == nil && self.digest == nil && !self.kind.isDecision
            && ![.now, .random, .uuid, .timeout, .recover, .graph].contains(self.kind)
    }

    package init(_ step: StepIdentity, in history: RunHistory) {
        self.init(step)
        self.earlierDigests = CopiedSteps.earlierForms(of: step.input?.canonical ?? "", in: history)
            .map(step.inputDigest(of:))
    }
}
