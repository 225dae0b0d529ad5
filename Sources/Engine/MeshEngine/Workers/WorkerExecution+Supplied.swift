internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

// What a function gets of the messages that a client of a chat protocol has sent with its run.
extension WorkerExecution {
    /// Any caller can write them, so only their texts and the names of their files count.
    private var supplied: [ChatMessage] {
        guard !self.attempt.isChild, let json = self.run.variables["_conversation"],
            let messages = try? JSON.decode([ChatMessage].self, from: JSON.encode(json))
        else { return [] }
        return messages.filter { $0.role != .tool }.map { message in
            let files = message.files?.map { ChatFile(name: $0.name, mediaType: $0.mediaType, size: 0, blob: nil) }
            return ChatMessage(message.role, message.content, files: files ?? [])
        }
    }

    /// The client's conversation replaces the session's.
    var usesSuppliedHistory: Bool { self.run.variables["_request"]?["history"] == true && !self.attempt.isChild }

    /// The last exchanges of the session, or of the client's conversation if that replaces it.
    func history(lastExchanges count: Int) async throws -> [ChatMessage] {
        guard self.usesSuppliedHistory else { return try await self.run.conversation(lastExchanges: count) }
        return self.supplied.filter { $0.role != .system }.lastExchanges(count)
    }

    /// One system message with `own` and then the client's, or none.
    func instructions(after own: [ChatMessage]) -> [ChatMessage] {
        let texts = (own + self.supplied.filter { $0.role == .system }).map(\.content)
        return texts.isEmpty ? [] : [ChatMessage(.system, texts.joined(separator: "\n\n"))]
    }
}
