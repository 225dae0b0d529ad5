internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// A conversation that a client has sent, as the start of a run or as the answer to a run's question.
struct ChatCall: Sendable {
    let service: AgentService
    let agent: AgentContract
    var start: RunStart
    var client = ClientRequest()
    /// What the functions of `client` stand for.
    var tools = ClientTools()
    /// Whether the conversation may end with an answer, as when a client hands it to the next agent.
    var mayEndWithAnswer = false
    /// The question that the last message answers.
    private var asked: QuestionName?
    /// The last message, if it is the user's.
    private var reply: String?
    /// The reply follows an assistant's message, so it answers only the question that this message names.
    private var followsAssistant = false

    init(_ request: RoutedRequest, agent: AgentContract, service: AgentService) throws {
        self.service = service
        self.agent = agent
        self.start = RunStart(agent: agent.name, input: .null)
        self.start.providerKey = try request.providerKey()
        self.client.agent = agent.name
    }

    /// Why the agent takes no `ClientRequest`, if it does not.
    var clientObstacle: String? {
        guard self.agent.kind == AgentDefinitions.kind else {
            return "\(self.agent.name) is a \(self.agent.kind), and only a kind: Agent can obey it"
        }
        return nil
    }

    /// A structured output may be repaired or cut out of the model's text, so it is sent only at the end.
    var hasTextOutput: Bool { self.client.format == nil && Self.isText(self.agent.outputSchema) }

    /// The caller needs JSON or a call, so a question in prose would be no answer.
    var needsStructure: Bool { self.client.format != nil || self.client.requiresCall }

    /// Whether the request has more than text, or no text, which a model may refuse.
    var shapesModelRequest: Bool {
        !self.client.isEmpty || !self.start.files.isEmpty || !self.start.earlierFiles.isEmpty || self.start.spec != nil
            || self.reply?.allSatisfy(\.isWhitespace) == true
    }

    private static func isText(_ schema: JSONValue) -> Bool {
        schema.object?.isEmpty == true || schema["type"]?.string == "string"
    }

    /// Completes `start`. Set the session, the user and `client` first.
    ///
    /// - Parameter stored: the messages before them that an earlier run has kept.
    mutating func read(_ messages: [ChatMessage], after stored: [ChatMessage] = []) async throws {
        let system = (stored + messages).filter { $0.role == .system }
        var fresh = Self.merged(messages.filter { $0.role != .system })
        if fresh.last?.role == .tool { fresh = try await self.restored(fresh) }
        var dialog = stored.filter { $0.role != .system } + fresh
        if let last = dialog.last, last.role == .user {
            self.reply = last.content
            self.asked = dialog.dropLast().last?.question?.name
            self.followsAssistant = dialog.dropLast().last?.role == .assistant
        }
        let isHandedOver = self.mayEndWithAnswer && dialog.last?.role == .assistant && dialog.last?.question == nil
        dialog = Self.withoutQuestions(dialog)
        // A function or a flow sees nothing after its input, so the answer is that input.
        if isHandedOver, self.agent.kind != AgentDefinitions.kind, dialog.last?.toolCalls == nil {
            dialog[dialog.count - 1].role = .user
        }
        guard isHandedOver || dialog.last?.role != .assistant,
            let position = dialog.lastIndex(where: { $0.role == .user })
        else {
            throw MeshError(
                .invalidArgument,
                "the conversation must end with a message of the role user, or with the results of tools after one",
                hint: dialog.last?.role == .tool ? "send the earlier messages too, or previous_response_id" : "")
        }
        let question = dialog[position]
        let turn = Array(dialog[(position + 1)...])
        try self.check(turn)
        var earlier = self.start.session == nil || self.client.hasHistory == true ? Array(dialog[..<position]) : []
        // A model's history begins with a user's message, which a client that shortens its own may have removed.
        if self.client.truncation != nil, let first = earlier.first, first.role != .user {
            earlier.insert(ChatMessage(.user, "[Earlier messages, if any, are left out.]"), at: 0)
        }
        if self.clientObstacle != nil {
            earlier = earlier.filter { $0.role != .tool }.map { ChatMessage($0.role, $0.content, files: $0.files) }
            // A function's history is then this conversation.
            if earlier.contains(where: { $0.role == .user }) { self.client.hasHistory = true }
        }
        self.client.turnCount = turn.paired.count
        let supplied = SuppliedConversation((system + earlier).paired + turn.paired)
        let parsed =
            Self.isText(self.agent.inputSchema) ? nil : try? JSON.decode(JSONValue.self, from: question.content.utf8)
        self.start.input = parsed ?? .string(question.content)
        self.start.variables.merge(supplied.variables.merging(self.client.variables) { $1 }) { $1 }
        self.start.files = question.files ?? []
        self.start.earlierFiles = supplied.files
    }

    private func check(_ turn: [ChatMessage]) throws(MeshError) {
        guard !turn.isEmpty else { return }
        if let obstacle = self.clientObstacle {
            throw MeshError(
                .invalidArgument,
                "the conversation ends with \(turn.last?.role == .tool ? "the result of a tool" : "an answer"), but \(obstacle)"
            )
        }
        let calls = turn.flatMap { $0.toolCalls ?? [] }.map(\.id)
        let results = turn.filter { $0.role == .tool }
        let made = Set(calls)
        let answered = Set(results.map { $0.toolCallID ?? "" })
        if let id = answered.subtracting(made).min() {
            throw MeshError(
                .invalidArgument,
                "a tool's result answers the call '\(id.prefix(64))', which is not in the conversation",
                hint: calls.filter { !answered.contains($0) }.first.map {
                    "the open call has the id '\($0.prefix(64))'"
                }
                    ?? "send the assistant's message with that call before it")
        }
        if let id = calls.first(where: { !answered.contains($0) }) {
            throw MeshError(
                .invalidArgument, "the tool call '\(id.prefix(64))' has no result", hint: "send one for each call")
        }
    }

    /// Some protocols have an item for each call of one message.
    private static func merged(_ messages: [ChatMessage]) -> [ChatMessage] {
        messages.reduce(into: []) { merged, message in
            var message = message
            while let calls = message.toolCalls, merged.last?.role == .assistant {
                let last = merged.removeLast()
                let text = [last.content, message.content].filter { !$0.isEmpty }.joined(separator: "\n\n")
                message = ChatMessage(.assistant, text, toolCalls: (last.toolCalls ?? []) + calls)
            }
            merged.append(message)
        }
    }

    /// With what the runs since the user's last message have done besides calling the client. Without it, the model
    /// would call the agent's own tools again.
    private func restored(_ messages: [ChatMessage]) async throws -> [ChatMessage] {
        let first = messages.lastIndex { $0.role == .user } ?? 0
        var restored = Array(messages[..<first])
        var seen = Set<String>()
        for message in messages[first...] {
            guard let id = message.toolCalls?.first.flatMap({ ClientRequest.runWithHistory(ofCall: $0.id) }),
                seen.count < 1_000, seen.insert(id).inserted,
                let result = try await self.service.questions.run(id, continuedBy: self.start)?.outcome(
                    of: ClientRequest.step
                )
                .result,
                let recorded = try? JSON.decode([ChatMessage].self, from: JSON.encode(result)), !recorded.isEmpty
            else {
                restored.append(message)
                continue
            }
            restored += recorded
        }
        return restored
    }

    /// A model must not learn to write the names of questions, and an approval or an unclear answer is no new request.
    private static func withoutQuestions(_ dialog: [ChatMessage]) -> [ChatMessage] {
        var kept: [ChatMessage] = []
        for (index, var message) in dialog.enumerated() {
            if message.role == .user, index > 0, index < dialog.count - 1, let asked = dialog[index - 1].question?.name,
                QuestionName.yesOrNo(message.content) != nil || dialog[index + 1].question?.name == asked
            {
                kept.removeLast()
                continue
            }
            message.content = message.question?.rest ?? message.content
            kept.append(message)
        }
        return kept
    }

    // MARK: Beginning

    /// Answers the question that the conversation ends with. Nil if there is none, or if it has expired.
    func answerQuestion() async throws -> RunPart? {
        guard let name = self.asked, let run = try await self.service.questions.run(name.run, continuedBy: self.start)
        else {
            return nil
        }
        return try await self.answer(name.question, of: run, isSeen: true)
    }

    /// Throws what `begin` would refuse.
    func check() async throws {
        try self.service.check(self.start)
        try await self.service.budgets.checkBudget(for: self.start)
    }

    /// Starts the run. If a run of its session waits for a person, the message is the answer instead, or it gets the
    /// question if the chat has not had it. An "ok" to something else must not approve a call.
    ///
    /// Not interrupted by a disconnect, which would leave a run whose id is unknown.
    func begin(unless answered: RunPart?) async throws -> RunPart {
        if let answered { return answered }
        do { return RunPart(run: try await Task { try await self.service.start(self.start) }.value) } catch let busy
            as InputRequired
        {
            let refusal = HTTPFailure.inputRequired(run: busy.run.id, prompt: busy.run.question?.prompt)
            guard let id = busy.run.question?.id,
                let run = try await self.service.questions.run(busy.run.id, continuedBy: self.start)
            else { throw refusal }
            let isSeen = try await self.service.questions.wasShown(QuestionName(run: busy.run.id, question: id))
            guard let part = try await self.answer(id, of: run, isSeen: isSeen && !self.followsAssistant) else {
                throw refusal
            }
            return part
        }
    }

    private func answer(_ id: String, of run: RunHistory, isSeen: Bool) async throws -> RunPart? {
        let view = run.view
        let questions = try await self.service.questions.questionsAsked(by: run)
        guard let reply = self.reply, let index = questions.firstIndex(where: { $0.id == id }) else { return nil }
        let question = questions[index]
        let next = RunPart(run: view.id, after: id)
        let again = RunPart(run: view.id, after: index == 0 ? nil : questions[index - 1].id, isRepeated: true)
        guard isSeen else { return again }
        let decision = question.schema["type"] == "boolean" ? QuestionName.yesOrNo(reply) : nil
        guard try await self.service.continuations.current(run).questions.contains(where: { $0.id == id }) else {
            // Someone else has answered, or this request is a repeat. The client has not seen what followed.
            guard try await self.service.questions.answer(to: question) != nil else { return nil }
            if let decision { _ = try await self.service.questions.settle(question, of: run, with: .bool(decision)) }
            return next
        }
        // "No, refund order 8" tells the model what to do instead.
        let hasReason = decision == false && reply.split(whereSeparator: \.isWhitespace).count > 1
        do {
            _ = try await self.service.questions.settle(
                question, of: run, with: decision.map(JSONValue.bool) ?? question.input(from: reply),
                comment: hasReason ? String(String.UnicodeScalarView(reply.unicodeScalars.prefix(1_000))) : nil)
            return next
        } catch let error as MeshError where error.code == .invalidArgument {
            return again
        }
    }
}

extension ChatMessage {
    fileprivate var question: (name: QuestionName, rest: String)? {
        self.role == .assistant ? QuestionName.ending(self.content) : nil
    }
}
