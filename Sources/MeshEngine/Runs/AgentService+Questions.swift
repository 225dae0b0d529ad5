internal import MeshAPI
internal import MeshCore
internal import MeshDocuments

extension AgentService {
    private static let noteBytesMax = 4_096

    /// Answers a question of a run or of one of its descendants, and returns the run. The first valid answer holds.
    ///
    /// - Parameter questionID: may be nil while only one question is open.
    public func resume(_ id: String, with answer: Answer, to questionID: String? = nil) async throws -> RunHistory {
        try self.caller.checkMayChange()
        let question = try Self.question(questionID, of: try await self.run(id))
        try Self.check(answer, to: question)
        let end = StepEnd(key: question.step, result: RawJSON(JSONValue(encoding: answer)), token: randomID())
        _ = try await self.actors.call(SystemPath.run(question.run), RunActor.Command.answer(end), as: Ignored.self)
        // The command may have been repeated, so only the journal says whose answer it holds.
        let asker = try await self.run(question.run)
        guard asker.steps[question.step]?.end?.token == end.token else {
            throw Self.closed(question.id, in: asker)
        }
        // The ancestors hear of it a moment later.
        var (history, backoff) = (question.run == id ? asker : try await self.run(id), PollBackoff(for: .seconds(5)))
        while history.questions.contains(where: { $0.id == question.id }), try await backoff.wait() {
            history = try await self.run(id)
        }
        return history
    }

    private static func question(_ id: String?, of run: RunHistory) throws(MeshError) -> Question {
        let open = run.questions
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

    private static func check(_ answer: Answer, to question: Question) throws {
        guard [answer.by, answer.comment].allSatisfy({ $0?.utf8.count ?? 0 <= self.noteBytesMax }) else {
            throw MeshError(.tooLarge, "'by' and 'comment' have at most \(self.noteBytesMax) bytes each")
        }
        guard answer.input.depth < AgentLimits.valueDepthMax, JSON.encode(answer).count <= AgentLimits.answerBytesMax
        else { throw MeshError(.tooLarge, "an answer has at most \(AgentLimits.answerBytesMax >> 10) KiB") }
        let violations = try JSONSchema(question.schema).violations(in: answer.input)
        guard violations.isEmpty else {
            throw MeshError(
                .invalidArgument, "the answer is invalid: \(violations.prefix(8).joined(separator: "; "))",
                hint: "the question is still open, and expects \(question.schema.json.prefix(400))")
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
}

/// A session's run waits for an answer, so the session takes no new message.
public struct InputRequired: Error {
    public var run: RunView
}
