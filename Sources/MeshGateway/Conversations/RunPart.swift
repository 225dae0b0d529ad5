internal import MeshAPI
internal import MeshAgents

/// What one response shows of a run: from its start or from a question, to the next question or its end.
struct RunPart: Sendable {
    private struct Enough: Error {}

    let run: String
    /// The id of the question after which it begins.
    var after: String?
    /// The caller has had it before, and gets only its question again.
    var isRepeated = false

    /// Passes on the events of the run itself, from its start. Those before the part are not new.
    ///
    /// - Parameter skipsAnswered: the part continues past a question that is no longer open.
    func read(
        from service: AgentService, skipsAnswered: Bool, _ body: (RunEvent, _ isNew: Bool) async throws -> Void
    ) async throws {
        var isNew = self.after == nil
        do {
            try await service.events(of: self.run).read { batch in
                for event in batch where event.body.run == self.run {
                    guard event.kind == .inputRequired else {
                        try await body(event, isNew || [.completed, .failed, .canceled].contains(event.kind))
                        continue
                    }
                    let id = event.body.data["id"]?.string
                    guard isNew else {
                        isNew = id == self.after
                        continue
                    }
                    if skipsAnswered, try await !service.run(self.run).view.questions.contains(where: { $0.id == id }) {
                        continue
                    }
                    try await body(event, true)
                    throw Enough()
                }
            }
        } catch is Enough {}
    }
}
