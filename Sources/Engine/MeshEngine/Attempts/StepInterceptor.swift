package import MeshJournal
package import MeshRuns

/// Decides for the steps of one attempt whether they execute. A run that is part of an evaluation has one.
package protocol StepInterceptor: Sendable {
    /// The recorded end of a step that must not execute. Nil if it executes as usual.
    func substitute(for start: StepStart, _ step: StepIdentity?, asking: Question?, in attempt: Attempt) async throws
        -> StepEnd?
    /// Whether a single substituted step answers for the tool.
    func replaces(tool: String) -> Bool
    func prepare(child: inout RunRequest, at start: StepStart, in attempt: Attempt)
    /// The conversation before the input of the evaluated run.
    func conversation(in attempt: Attempt) async throws -> [ChatMessage]
}
