internal import MeshAPI
internal import MeshRuns
internal import Synchronization

// A replay does not call the closure of a step that has ended or was canceled, so it would drop that closure's tasks.
extension WorkerRun {
    /// Calls the closure of a step. Its tasks can take steps only until it returns or is canceled.
    func callClosure<Value: Sendable>(of step: RunStep, _ body: () async throws -> Value) async throws -> Value {
        let key = step.key
        self.state.withLock { _ = $0.executing.insert(key) }
        defer { self.state.withLock { _ = $0.executing.remove(key) } }
        return try await withTaskCancellationHandler {
            try await StateChanges.$step.withValue(step) { try await body() }
        } onCancel: {
            self.state.withLock { _ = $0.executing.remove(key) }
        }
    }

    /// Refuses the request of a task that has outlived its step. The run fails too, since nothing may await that task.
    func checkOuterStep(of frame: WorkerFrame, key: String) throws {
        guard let outer = StateChanges.step, outer.output === self, !self.start.ephemeral else { return }
        switch frame {
        // These have no effect, and all branches share the task that asks for a patch.
        case .request(_, .patch), .request(_, .peek), .request(_, .file), .request(_, .history): return
        default: break
        }
        let isExecuting = self.state.withLock { $0.executing.contains(outer.key) }
        if isExecuting { return }
        // The cancel of the step may have reached this task just now.
        try Task.checkCancellation()
        let message = "a task outlived the step \(outer.key), so it can take no more steps"
        let hint = "take the step \(key) outside the closure, and await it there"
        let refusal = AgentError(.notPermitted, message, hint: hint)
        self.state.withLock { $0.failure = $0.failure ?? refusal }
        throw refusal
    }
}
