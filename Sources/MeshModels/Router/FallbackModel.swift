internal import MeshAPI

/// Asks each model in turn until one answers.
struct FallbackModel: ChatModel {
    let models: [any ChatModel]

    func chat(_ request: ChatRequest, emit: @escaping @Sendable (ChatEvent) -> Void) async throws -> ChatReply {
        var errors: [AgentError] = []
        for model in self.models {
            if let last = errors.last { emit(.retry(reason: last.message, after: .zero)) }
            do { return try await model.chat(request, emit: emit) } catch let error as AgentError {
                errors.append(error)
            }
        }
        if errors.count == 1 { throw errors[0] }
        // A caller can act on this code by shortening the conversation.
        let isTooLong = errors.allSatisfy { $0.code == ModelFailure.contextLengthCode }
        throw AgentError(
            isTooLong ? ModelFailure.contextLengthCode : "model_all_providers_failed",
            "all \(errors.count) models failed: \(errors.map(\.message).joined(separator: "; "))",
            hint: errors.first?.hint ?? "")
    }
}
