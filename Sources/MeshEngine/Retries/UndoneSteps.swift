internal import MeshRuns

/// The steps of a run whose effects were undone.
struct UndoneSteps {
    /// With the keys of their first tries.
    let keys: Set<String>
    private let outerKeys: Set<String>

    /// The last try of an undo says whether it worked. A child's result is void once its undo has begun.
    init(in run: RunHistory) {
        let keys = run.steps.values.filter { $0.start.kind == .undo && ($0.hasSucceeded || $0.start.child != nil) }
            .map { String(($0.start.of ?? $0.start.key).dropFirst(WorkerFrame.undoPrefix.count)) }
        self.keys = Set(keys + keys.compactMap { run.steps[$0]?.start.of })
        self.outerKeys = Set(keys.flatMap(StepKey.outerKeys))
    }

    /// The steps inside a step are undone with it.
    func contains(_ step: RunHistory.Step) -> Bool {
        !self.keys.isEmpty
            && ([step.start.of ?? step.start.key] + StepKey.outerKeys(of: step.start.key))
                .contains(where: self.keys.contains)
    }

    /// It is a graph whose recorded end would answer for a node that was undone.
    func isAround(_ step: RunHistory.Step) -> Bool {
        step.start.kind == .graph && self.outerKeys.contains(step.start.key)
    }
}
