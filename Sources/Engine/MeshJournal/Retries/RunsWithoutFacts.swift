internal import MeshAPI
package import MeshCore
internal import MeshRuns

// A stored run may have steps without `StepFacts`, from which no table can be built. Or it may be a *retry by position*,
// which has no table and stands for the steps of earlier runs by their keys. Such runs can be read, canceled and undone.

extension RunRecord {
    /// Whether it is a retry or a fork without a table, or a child that such a run has started again.
    package var isRetryByPosition: Bool {
        guard let lineage = self.lineage, lineage.hasTable != true else { return false }
        let isFirst = lineage.forkedFrom == nil || self.undoneRun != nil && lineage.earlier == nil
        let namesEarlierSteps =
            lineage.steps != nil || lineage.moved != nil || lineage.children != nil || lineage.failedChildren != nil
            || lineage.undone != nil || lineage.begun ?? [Lineage.everyStep] != [Lineage.everyStep]
        return !isFirst || namesEarlierSteps
    }

    /// The stall that keeps a retry by position from executing. Nil for any other run.
    ///
    /// A batch goes on, since its rows keep their index. An undo goes on too, since it takes only recorded steps.
    package var stallOfRetryByPosition: RunStall? {
        self.isRetryByPosition && self.rows == nil && self.open?.undoing == nil ? .retryByPosition : nil
    }
}

extension RunStall {
    /// Whether a retry could resolve it. Otherwise its hint says what to do.
    package var allowsRetry: Bool { self.reason != Self.retryByPosition.reason }

    package static var retryByPosition: RunStall {
        var stall = RunStall(
            at: nil, "the run is a retry that matches steps by position, which could repeat one effect and skip another"
        )
        stall.hint = "check which of its steps have taken effect, cancel it, and start a new run for the rest"
        return stall
    }
}

extension RunHistory {
    /// Whether its journal and its table have the facts of all steps that may have taken effect.
    package var hasFacts: Bool {
        guard let lineage = self.record.lineage, !self.record.isRetryByPosition else { return false }
        return lineage.hasTable == true
            || self.steps.values.allSatisfy {
                $0.start.facts != nil || !$0.start.mayTakeEffect && $0.start.kind != .model
            }
    }

    /// Whether a retry can recognize its steps. The rows of a batch need no facts, since they keep their index.
    package var hasRecognizableSteps: Bool { self.record.rows != nil || self.hasFacts }

    /// Throws unless a retry or a fork can recognize its steps.
    ///
    /// - Parameter call: the key of the step whose child it is, if an ancestor is being retried.
    package func checkHasRecognizableSteps(calledAt call: String? = nil) throws(MeshError) {
        guard !self.hasRecognizableSteps else { return }
        let cause =
            self.record.isRetryByPosition
            ? "it is itself a retry that matched steps by position"
            : "it began on meshnode 0.5.0 or earlier, or before 0.8.0 on a worker without the feature 'retries'"
        let action =
            if self.record.open != nil {
                "cancel it, and start a new run for the rest"
            } else if let call {
                "give step \(call) a result with --result, or start a new run for the rest"
            } else {
                "start a new run for the rest"
            }
        let child = call.map { ", the child of step \($0)," } ?? ""
        throw MeshError(
            .conflict,
            "run \(self.id)\(child) cannot be retried or forked, because its steps cannot be recognized: \(cause)",
            hint: "check with 'meshnode runs show \(self.id)' which steps have taken effect; then \(action)")
    }

    /// The slot of an undo step in a retry by position, if the step that it undoes has moved from another key.
    package func slot(ofUndoByPosition start: StepStart) -> String? {
        guard self.record.lineage?.steps != nil else { return nil }
        let key = String((start.of ?? start.key).trimmingPrefix(WorkerFrame.undoPrefix))
        return self.steps[key]?.start.slot.map { WorkerFrame.undoPrefix + $0 }
    }
}
