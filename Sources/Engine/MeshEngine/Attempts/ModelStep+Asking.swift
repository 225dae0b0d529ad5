internal import MeshJournal
internal import MeshRuns

extension ModelStep {
    func ask(_ model: any ChatModel, _ request: ChatRequest) async throws -> ChatReply {
        let reply = try await model.chat(request) { self.handle($0) }
        self.step.count(reply.usage)
        return reply
    }
}
