/// A host whose replays the node checks: it stalls a run that does not ask for all of its recorded steps.
package protocol ReplayingHost: RunHost {
    /// Whether a step that the journal may lack can be added without stalling the run.
    var mayAddSteps: Bool { get }

    /// Whether the outcomes up to this recorded step come in their first order. Branches that lost are then replayed too,
    /// since they may have changed what others see.
    func keepsOrder(until key: String) -> Bool
    /// Says that no further step whose key begins with `scope` will be asked for.
    func skip(_ scope: String)
    /// Runs `branch` until it has passed the steps below `scope` that must be undone. Usually there are none.
    func collectUndos(below scope: String, from branch: @escaping @Sendable () async -> Void) async
    /// Stalls the run, because the step's record does not fit the code. It ends only by throwing.
    func stall(at key: String, because reason: String) async throws
}
