internal import MeshAPI
package import MeshRuns

extension RecordedOrder {
    /// Nil if the function may have continued in another order than the journal's.
    ///
    /// - Parameter executesSteps: false in a check and in an undo, which never get inside an unfinished step.
    package init?(_ history: RunHistory, executesSteps: Bool) {
        let steps = history.steps.values.filter {
            $0.start.key != WorkerFrame.body && $0.start.kind != .patch && !$0.start.isNodes
        }
        let unordered = Set(steps.filter { $0.start.isOrdered != true }.map { $0.attempt?.number })
        guard unordered.count <= 1, !unordered.contains(nil) else { return nil }
        self.init()
        let ended = steps.filter { $0.end != nil }.sorted { $0.position ?? 0 < $1.position ?? 0 }
        self.ended = ended.map(\.start.key)
        self.optional = ended.filter { step in
            (step.received ?? step.end)?.error == .canceled || step.start.copy ?? .exact != .exact
                || step.start.kind == .timeout || step.start.key.hasPrefix(WorkerFrame.undoPrefix)
                || StepKey.outerKeys(of: step.start.key).compactMap { history.steps[$0] }.contains { outer in
                    !outer.start.kind.isDecision && (outer.end != nil || !executesSteps)
                }
        }.map(\.start.key)
        self.open = steps.filter { $0.end == nil }.map(\.start.key).sorted()
        let latest = steps.map(\.index).max() ?? 0
        // The copies come first. Among them may be a child that is still marked as resumed by an earlier retry.
        self.copied = ended.lastIndex { $0.attempt == nil && $0.start.copy != .resumed }.map { $0 + 1 } ?? 0
        self.seen = max(self.copied, ended.count { $0.position ?? 0 < latest })
        self.exact = unordered.isEmpty
        self.notes = unordered.isEmpty ? history.notes.count : 0
    }
}
