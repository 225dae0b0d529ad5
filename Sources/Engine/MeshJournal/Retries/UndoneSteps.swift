internal import MeshAPI
internal import MeshRuns

/// The steps of a run whose effects were undone, or may have been.
package struct UndoneSteps {
    /// With the keys of their first tries.
    package let keys: Set<String>
    private let outerKeys: Set<String>
    /// Those of them whose undo has an unknown outcome.
    private let unknownKeys: Set<String>

    /// The last try of an undo says whether it worked. A child's result is void once its undo has begun.
    ///
    /// - Parameter byAncestor: another run has undone this completed one.
    package init(in run: RunHistory, byAncestor: Bool = false) {
        var keys = run.steps.values.filter { $0.start.kind == .undo && ($0.hasSucceeded || $0.start.child != nil) }
            .map { String(($0.start.of ?? $0.start.key).dropFirst(WorkerFrame.undoPrefix.count)) }
        let undos = TriedStep.all(of: run.steps.values.filter { $0.start.kind == .undo }.sorted { $0.index < $1.index })
        var unknown = undos.filter { $0.start.work != nil && $0.outcome == .unknown }
            .map { String($0.start.firstKey.dropFirst(WorkerFrame.undoPrefix.count)) }
        if planted(.ignoredUndo) { unknown = [] }
        keys += unknown
        if planted(.assumedUndo) { unknown = [] }
        self.unknownKeys = Set(unknown.map { run.steps[$0]?.start.of ?? $0 })
        if byAncestor { keys += run.undoable.map(\.start.key) }
        self.keys = Set(keys + keys.compactMap { run.steps[$0]?.start.of })
        self.outerKeys = Set(keys.flatMap(StepKey.outerKeys).map { run.steps[$0]?.start.of ?? $0 })
    }

    /// The steps inside a step are undone with it.
    package func contains(_ step: RunHistory.Step) -> Bool {
        !self.keys.isEmpty
            && ([step.start.of ?? step.start.key] + StepKey.outerKeys(of: step.start.key))
                .contains(where: self.keys.contains)
    }

    /// Only a person can tell whether its effect stands.
    func isUnknown(_ step: RunHistory.Step) -> Bool { self.unknownKeys.contains(step.start.of ?? step.start.key) }

    /// Its recorded end would answer for an inner step that was undone. A model's answer does not depend on its calls.
    func isAround(_ step: RunHistory.Step) -> Bool {
        step.start.kind != .model && !step.start.isBookkeeping
            && self.outerKeys.contains(step.start.of ?? step.start.key)
    }
}
