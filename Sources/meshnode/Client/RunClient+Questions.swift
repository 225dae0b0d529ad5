internal import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshServices
internal import MeshSupport

extension RunClient {
    /// Prints a run as it goes, and answers its questions with lines from `readAnswer`.
    ///
    /// Returns the run when it has ended, or when it needs input and there is no line. A run that continues as a new
    /// one is followed there.
    func converse(in id: String, streams: Bool, prints: Bool, steering: Steering? = nil, readAnswer: () -> String?)
        async throws -> RunView
    {
        let first = id
        var (id, printer, cursor) = (id, AnswerPrinter(run: id, streams: streams), "")
        while true {
            func follow() async throws -> RunView {
                try await self.cancelingOnInterrupt(id) {
                    try await self.reportingStalls(of: id) {
                        try await self.followUntilQuestion(id, from: &cursor) {
                            if prints { printer.receive($0, $1.withoutInterimOutput) }
                        }
                    }
                }
            }
            let run = if let steering { try await steering.reading(during: follow) } else { try await follow() }
            if let next = try await self.successor(of: run, first: first) {
                id = next
                printer = AnswerPrinter(run: next, streams: streams)
                cursor = ""
                continue
            }
            guard let question = run.question else { return run }
            while true {
                guard let line = readAnswer() else { return run }
                if try await self.answer(question, of: id, with: line) { break }
            }
        }
    }

    /// A session without its messages.
    func state(of session: String, agent: String) async -> SessionView? {
        let path =
            "/v1/agents/\(percentEncoded(agent))/sessions/\(percentEncoded(session))"
            + query(["after": String(Int32.max), "owner": self.owner])
        return try? await self.ask { try await $0.decoded(SessionView.self, path).value }
    }

    /// The run of a session that waits for an answer.
    func waitingRun(of agent: String, session: String) async throws -> String? {
        let view = await self.state(of: session, agent: agent)
        guard let id = view?.running, try await self.run(id).question != nil else { return nil }
        return id
    }

    /// Returns false if the answer is invalid, and the question is still open.
    private func answer(_ question: Question, of id: String, with line: String) async throws -> Bool {
        do {
            _ = try await self.resume(id, question.input(from: line), to: question.id)
            return true
        } catch let failure as CommandFailure where failure.code == .invalidArgument || failure.code == .conflict {
            _ = Meshnode.report(failure)
            return failure.code == .conflict
        }
    }
}

extension RunEvent.Body {
    /// The end of a run that continues as a new one has no answer to print.
    var withoutInterimOutput: Self {
        guard self.step == nil, self.data["id"]?.string == self.run, self.data["continued_as"]?.string != nil else {
            return self
        }
        var event = self
        event.data = .null
        return event
    }
}
