package import MeshAPI
internal import MeshCore

// What a protocol needs of a stored run to continue its conversation.
extension AgentService {
    /// All questions that the run and its descendants have asked, in order.
    package func questionsAsked(by run: RunHistory) async throws -> [Question] {
        guard run.asked.count > 1 else { return Array(run.asked.values) }
        let entries = try await self.actors.journal(of: run.id, from: 0, detail: .none)?.entries ?? []
        return entries.compactMap { if case .asked(let question) = $0 { question } else { nil } }
    }

    /// The files that came with the call, with their bytes.
    package func suppliedFiles(of run: RunHistory) async throws -> (earlier: [ChatFile], own: [ChatFile]) {
        var files = run.record.attachments?.files ?? []
        for (index, file) in files.enumerated() {
            files[index].bytes = try await self.actors.bytes(of: file)
            files[index].blob = nil
        }
        let count = run.record.attachments?.earlier ?? 0
        return (Array(files.prefix(count)), Array(files.dropFirst(count)))
    }
}

extension RunHistory {
    /// The `context` of the call.
    package var context: [String: JSONValue] { self.variables }

    /// In seconds since 1970.
    package var createdAt: Int { Int(clamping: self.record.created / 1_000) }
}
