internal import MeshAPI
internal import MeshRuns

extension LocalRun {
    /// A process without a mesh has no credentials, so its own code answers every question.
    func ask(_ prompt: String, schema: ExactJSON, timeout: Duration?, approvers: Approvers?, as step: StepIdentity)
        async throws -> Answer
    {
        try await self.ask(prompt, schema: schema, timeout: timeout, as: step)
    }
}

extension WorkerRun {
    func ask(_ prompt: String, schema: ExactJSON, timeout: Duration?, approvers: Approvers?, as step: StepIdentity)
        async throws -> Answer
    {
        guard approvers == nil else { throw AgentError(.unsupported, "this worker cannot name who may answer") }
        return try await self.ask(prompt, schema: schema, timeout: timeout, as: step)
    }
}
