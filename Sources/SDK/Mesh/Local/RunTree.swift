internal import MeshAPI
internal import MeshDocuments
internal import MeshRuns
internal import Synchronization

/// The events and the open questions of a run in this process and of its descendants.
final class RunTree: Sendable {
    private struct Open {
        var question: Question
        var schema: JSONSchema
        var answers = Inbox<Answer>()
    }

    private struct State {
        var open: [Open] = []
        var end: RunStatus?
    }

    let events = Inbox<AgentEvent>()
    /// The root's mailbox.
    let mailbox = Mailbox()
    private let state = Mutex(State())

    var summary: (status: RunStatus, questions: [Question]) {
        self.state.withLock { ($0.end ?? ($0.open.isEmpty ? .running : .inputRequired), $0.open.map(\.question)) }
    }

    func finish(_ result: Result<Payload, AgentError>, wasAborted: Bool) {
        let error: AgentError? = if case .failure(let error) = result { error } else { nil }
        self.state.withLock {
            $0.end = error.map { wasAborted || $0.has(.canceled) ? .canceled : .failed } ?? .completed
        }
        self.events.finish(throwing: error)
    }

    func signal(_ name: String, input: ExactJSON) throws(AgentError) {
        guard self.state.withLock({ $0.end == nil }) else { throw AgentError(.conflict, "the run has ended") }
        try self.mailbox.add(input, named: name)
    }

    /// Opens the question, calls `announce`, and waits for the answer.
    func ask(_ question: Question, announce: () -> Void) async throws -> Answer {
        let open: Open
        do { open = Open(question: question, schema: try JSONSchema(question.exactSchema)) } catch {
            throw AgentError(.invalidArgument, "the schema of the question is invalid: \(error)")
        }
        self.state.withLock { $0.open.append(open) }
        defer { self.state.withLock { $0.open.removeAll { $0.question.id == question.id } } }
        announce()
        return try await open.answers.take()[0]
    }

    func answer(_ id: String?, with answer: Answer) throws(AgentError) {
        let open = try self.state.withLock { state throws(AgentError) in
            guard let index = state.open.firstIndex(where: { id == nil || $0.question.id == id }) else {
                throw AgentError(.conflict, "the run has no such open question")
            }
            guard id != nil || state.open.count == 1 else {
                throw AgentError(.invalidArgument, "several questions are open", hint: "name one by its id")
            }
            let violations = state.open[index].schema.violations(in: answer.exactInput)
            guard violations.isEmpty else {
                throw AgentError(
                    .invalidArgument, "the answer does not match its schema: \(violations.joined(separator: "; "))")
            }
            return state.open.remove(at: index)
        }
        open.answers.add(answer)
    }
}
