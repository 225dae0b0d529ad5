internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns

/// What one response shows of a run: from its start or from a question, to the next question or its end.
struct RunPart: Sendable {
    private struct Enough: Error {}

    let run: String
    /// The id of the question after which it begins.
    var after: String?
    /// The caller has had it before, and gets only its question again.
    var isRepeated = false

    /// Passes on the events of the run itself and of its successors, from its start. Those before the part are not new.
    ///
    /// - Parameters:
    ///   - skipsAnswered: the part continues past a question that is no longer open.
    ///   - body: gets nil after each batch of events, which is at least every few seconds.
    func readWithPauses(
        from service: AgentService, skipsAnswered: Bool, _ body: (RunEvent?, _ isNew: Bool) async throws -> Void
    ) async throws {
        var isNew = self.after == nil
        // What a function yields is one text across its questions, with no record of where they were. Each part has
        // all of it so far, since the chunks that precede a question here may have followed it.
        var yielded: [RunEvent] = []
        do {
            try await service.continuations.events(of: self.run).read { batch in
                for event in batch where event.isOwn(of: self.run) {
                    guard !event.isHandover else {
                        yielded = []
                        continue
                    }
                    let isYield = event.body.step == WorkerFrame.body
                    if isYield, event.kind == .reset { yielded = [] }
                    if isYield, event.kind == .chunk, !isNew { yielded.append(event) }
                    if isNew, isYield || event.kind == .inputRequired {
                        for chunk in yielded { try await body(chunk, true) }
                        yielded = []
                    }
                    guard event.kind == .inputRequired else {
                        try await body(event, isNew || [.completed, .failed, .canceled].contains(event.kind))
                        continue
                    }
                    let id = event.body.data["id"]?.string
                    guard isNew else {
                        isNew = id == self.after
                        continue
                    }
                    if skipsAnswered,
                        try await !service.run(event.body.run).view.questions.contains(where: { $0.id == id })
                    {
                        continue
                    }
                    try await body(event, true)
                    throw Enough()
                }
                try await body(nil, isNew)
            }
        } catch is Enough {}
    }

    /// Like `readWithPauses`, with only the events.
    func read(
        from service: AgentService, skipsAnswered: Bool, _ body: (RunEvent, _ isNew: Bool) async throws -> Void
    ) async throws {
        try await self.readWithPauses(from: service, skipsAnswered: skipsAnswered) { event, isNew in
            if let event { try await body(event, isNew) }
        }
    }
}
