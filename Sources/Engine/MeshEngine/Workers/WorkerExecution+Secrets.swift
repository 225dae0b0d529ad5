internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import Synchronization

// A worker goes on with its own values after a step, and a replay with the recorded ones. Redaction must not part them.
extension WorkerExecution {
    /// Gives the step what it has changed in its arguments. Throws if that or its result has a secret.
    ///
    /// - Parameter servesModel: the step belongs to a tool call of a model that the node has asked.
    func keepChanges(
        refusingSecretsIn end: WorkerFrame.Outcome, of start: StepStart, in step: RunStep, servesModel: Bool
    ) throws(AgentError) {
        if let changes = end.changes, self.order != nil {
            try self.refuseSecret(in: changes, of: start, as: "what step \(start.key) has changed in its arguments")
            step.changes.withLock { $0 = changes }
        }
        // Only the model gets such a tool's result, and always redacted. Nothing gets the result of an undo.
        guard let value = end.value, start.kind != .undo, start.kind != .tool || !servesModel else { return }
        try self.refuseSecret(in: value, of: start, as: "the result of step \(start.key)")
    }

    private func refuseSecret(in value: JSONValue, of start: StepStart, as subject: String) throws(AgentError) {
        guard !self.attempt.service.settings.isEphemeral else { return }
        for redactor in [Secrets.redactor, self.attempt.teamsRedactor(forStepOfKind: start.kind)]
        where !redactor.isEmpty && redactor.redact(value) != value {
            throw AgentError.secret(in: subject)
        }
    }
}
