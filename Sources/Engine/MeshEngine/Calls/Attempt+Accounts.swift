internal import MeshJournal
internal import MeshRuns
internal import Synchronization

extension Attempt {
    /// The end of a child's step. If the step executes a call, its error tells the model what the child has done.
    ///
    /// A worker's own code gets the error unchanged, since a replay must see the same one. The node then adds the account
    /// to the result of the tool.
    func explaining(_ end: StepEnd, of start: StepStart) -> StepEnd {
        if end.error != nil || end.account?.isEmpty == false { self.notePossibleEffect() }
        guard let error = end.error, error != .canceled,
            self.children.withLock({ $0.ids[start.key] != nil })
                || self.recordedStep(at: start.key)?.start.isWait == true
        else { return end }
        let note = RunHistory.Step.account(in: end, at: start.key).note(about: start.name ?? "the agent")
        var end = end
        if self.calls.withLock({ $0.noteFailure(ofChildAt: start, account: note) }) {
            end.error = error.ofChild(with: note)
        }
        return end
    }

    /// Nil if the run has no parent, or has completed without an effect.
    func accountForParent(hasCompleted: Bool) async -> EffectAccount? {
        guard self.record.parent != nil else { return nil }
        // Most children have no effects, and save the read of their journal.
        let mayHaveEffects = self.withHistory { history in
            self.effects.withLock { $0.needsAccount } || history.record.lineage?.continuedFrom != nil
                || history.steps.values.contains {
                    $0.start.once == true || $0.start.kind == .question || $0.end?.account?.isEmpty == false
                }
        }
        guard mayHaveEffects || !hasCompleted else { return nil }
        guard await self.refresh() else { return .unknown }
        let account = EffectAccount(of: self.history, hasCompleted: hasCompleted)
        return hasCompleted && account.isEmpty ? nil : account
    }
}

extension Attempt {
    /// Adds what the parent's step must know of this run's effects.
    func addEffects(to end: inout RunEnd) async {
        let account = await self.accountForParent(hasCompleted: end.status == .completed)
        if let account {
            end.findings = end.findings ?? Findings()
            end.findings?.account = account
        }
        guard self.record.parent != nil else { return }
        let (isKnown, hasEffect) = self.withHistory { history in
            (history.hasRecognizableSteps, self.effects.withLock { $0.hasEffect } || history.hasEffect)
        }
        // Nothing is known of the steps before a continuation.
        let isPartial = !isKnown || end.status != .completed && self.record.lineage?.followsContinuation == true
        guard hasEffect || isPartial || account?.isEmpty == false else { return }
        end.findings = end.findings ?? Findings()
        end.findings?.hasEffect = hasEffect || isPartial ? true : nil
        guard end.status != .completed, await self.refresh() else { return }
        end.findings?.outline =
            isKnown ? ChildOutline(of: self.history, inCurrentFormats: self.supportsCurrentFormats) : ChildOutline()
    }
}
