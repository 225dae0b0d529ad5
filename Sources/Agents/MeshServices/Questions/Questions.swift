internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
package import MeshEngine
package import MeshJournal
internal import MeshRunActors
package import MeshRuns
internal import MeshStore

/// Shows and answers the questions of runs.
package struct Questions: CallerService {
    package let service: AgentService

    private static let noteBytesMax = 4_096

    /// Answers a question of a run or of one of its descendants, and returns the run. The first valid answer holds.
    ///
    /// - Parameters:
    ///   - questionID: may be nil while only one question is open.
    ///   - inChat: the answer is a message of the OpenAI API, AG-UI, A2A or MCP.
    package func resume(_ id: String, with answer: Answer, to questionID: String? = nil, inChat: Bool = false)
        async throws -> RunHistory
    {
        try self.caller.checkMayChange()
        let run = try await self.service.run(self.asker(of: questionID, from: id))
        return try await self.record(answer, to: questionID, of: run, isOutsider: false, inChat: inChat)
    }

    /// The run that an answer goes to: the one that continues `id`, unless `id` itself has had the question.
    func asker(of question: String?, from id: String) async throws -> String {
        let current = try await self.service.continuations.currentID(of: id)
        guard current != id, let question else { return current }
        return try await self.actors.history(of: id, detail: .none)?.asked[question] == nil ? current : id
    }

    func record(_ answer: Answer, to questionID: String?, of run: RunHistory, isOutsider: Bool, inChat: Bool = false)
        async throws -> RunHistory
    {
        func refusal(_ question: Question) -> AccessError? {
            self.refusal(toAnswer: question, owner: run.record.owner, tags: run.record.tags, isOutsider: isOutsider)
        }
        let own = isOutsider ? run.questions.filter { self.mayAnswerAsOutsider($0, of: run.record) } : run.questions
        let question = try Self.question(questionID, among: questionID == nil ? own : run.questions, of: run)
        if let refusal = refusal(question) { throw refusal }
        if inChat, let denial = Self.refusal(inChatOf: question, answer: answer.input) { throw denial }
        guard own.contains(where: { $0.id == question.id }) else { throw MeshError.noRun(run.id) }
        return try await self.commit(answer, to: question, of: run)
    }

    /// Records the answer of a caller that is known to be allowed to give it.
    package func commit(_ answer: Answer, to question: Question, of run: RunHistory) async throws -> RunHistory {
        // An answer may end the caller's right to see the run.
        func read(_ id: String) async throws -> RunHistory {
            guard let page = try await self.actors.journal(of: id, from: 0, detail: .shown) else {
                throw MeshError.noRun(id)
            }
            return page.entries.reduce(into: self.service.permissions.history(id, page.record)) { $0.apply($1) }
        }
        try Self.check(answer, to: run.asked[question.id] ?? question)
        var answer = answer
        answer.credential = self.caller.credential
        let end = StepEnd(key: question.step, result: RawJSON(JSONValue(encoding: answer)), token: randomID())
        let command = RunActor.Command.answer(end, audit: self.auditEntry(for: answer, to: question, of: run.record))
        _ = try await self.actors.call(SystemPath.run(question.run), command, as: Ignored.self)
        // The command may have been repeated, so only the journal says whose answer it holds.
        let asker = try await read(question.run)
        guard asker.steps[question.step]?.end?.token == end.token else {
            throw Self.closed(question.id, in: asker)
        }
        // The ancestors hear of it a moment later.
        var history = question.run == run.id ? asker : try await read(run.id)
        var backoff = PollBackoff(for: .seconds(5))
        while history.questions.contains(where: { $0.id == question.id }), try await backoff.wait() {
            history = try await read(run.id)
        }
        return history
    }

    /// Nothing can erase the audit log, so it gets no text that may have an end user's words.
    func auditEntry(for answer: Answer, to question: Question, of record: RunRecord) -> AuditEntry {
        func text(_ text: String?) -> JSONValue? {
            text.map { .string(String(String.UnicodeScalarView($0.unicodeScalars.prefix(512)))) }
        }
        let hasUser = record.tags?.user != nil
        var entry = AuditEntry(
            .questionAnswered, question.run,
            details: [
                "agent": text(question.agent), "question": text(question.id), "owner": text(record.owner),
                "answer": answer.input.bool.map(JSONValue.bool), "prompt": hasUser ? nil : text(question.prompt),
                "by": hasUser ? nil : text(answer.by), "comment": hasUser ? nil : text(answer.comment),
            ]
        ).signed(by: self.caller, on: self.engine.mesh)
        entry.namespace = record.tags?.namespace
        if let team = self.caller.namespace, team != entry.namespace {
            entry.details[Audit.approversTeam] = .string(team)
        }
        return entry
    }

    private static func question(_ id: String?, among open: [Question], of run: RunHistory) throws(MeshError)
        -> Question
    {
        if let id {
            guard let question = open.first(where: { $0.id == id }) else { throw self.closed(id, in: run) }
            return question
        }
        guard let first = open.first else {
            throw MeshError(.conflict, "run \(run.id) has no open question; its status is \(run.status.rawValue)")
        }
        guard open.count == 1 else {
            throw MeshError(
                .invalidArgument, "run \(run.id) has \(open.count) open questions",
                hint: "name one as 'question': \(open.prefix(8).map(\.id).joined(separator: ", "))")
        }
        return first
    }

    static func check(_ answer: Answer, to question: Question) throws {
        guard [answer.by, answer.comment].allSatisfy({ $0?.utf8.count ?? 0 <= self.noteBytesMax }) else {
            throw MeshError(.tooLarge, "'by' and 'comment' have at most \(self.noteBytesMax) bytes each")
        }
        guard answer.input.depth < AgentLimits.valueDepthMax, JSON.encode(answer).count <= AgentLimits.answerBytesMax
        else { throw MeshError(.tooLarge, "an answer has at most \(AgentLimits.answerBytesMax >> 10) KiB") }
        let violations = try JSONSchema(Question.enforced(of: question.schema)).violations(in: answer.input)
        guard violations.isEmpty else {
            throw MeshError(
                .invalidArgument, "the answer is invalid: \(violations.prefix(8).joined(separator: "; "))",
                hint: "the question is still open, and expects \(question.shown.schema.json.prefix(400))")
        }
    }

    private static func closed(_ id: String, in run: RunHistory) -> MeshError {
        guard let question = run.asked[id] else {
            return MeshError(
                .notFound, "run \(run.id) has no question '\(id.prefix(64))'",
                hint: "'meshnode runs show \(run.id)' lists its questions")
        }
        let end = question.run == run.id ? run.steps[question.step]?.end : nil
        let outcome = end?.result.map { "was already answered" + ($0.value["by"]?.string.map { " by \($0)" } ?? "") }
        return MeshError(
            .conflict, "question \(id) \(outcome ?? "is no longer open")", hint: "this answer has changed nothing")
    }

    /// All questions that the run, its successors and their descendants have asked, in order.
    package func questionsAsked(by run: RunHistory) async throws -> [Question] {
        var (run, questions) = (run, try await self.ownQuestions(of: run))
        for hop in 1...Lineage.hopsMax {
            guard var next = try await self.service.continuations.successor(of: run) else { break }
            if hop == Lineage.hopsMax { next = try await self.service.latest(of: next) }
            run = try await self.service.run(next)
            questions += try await self.ownQuestions(of: run)
        }
        return questions
    }

    private func ownQuestions(of run: RunHistory) async throws -> [Question] {
        guard run.asked.count > 1 else { return Array(run.asked.values) }
        let entries = try await self.actors.journal(of: run.id, from: 0, detail: .none)?.entries ?? []
        return entries.compactMap { if case .asked(let question) = $0 { question } else { nil } }
    }
}
