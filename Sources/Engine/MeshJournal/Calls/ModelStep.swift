package import MeshAPI
package import MeshRuns

/// The body of a model step, for agents in the daemon and for workers.
package struct ModelStep: Sendable {
    /// What the step records besides what it has streamed. A stored format, like `JournalEntry`.
    package struct Reply: Codable, Sendable {
        package var provider: String
        package var model: String
        package var calls: [ToolCall]?
        /// Nil if the step has streamed exactly the model's text.
        package var text: String?
        package var reasoning: Reasoning?
        /// How often the conversation was shortened before the model took it. Only a journal without cut steps has it.
        package var shortenings: Int?
        /// The runs whose steering messages the model has got just before.
        package var steered: [String]?
        /// The model had the node's tool `recall`, so a call of that name is the node's.
        package var recall: Bool?
        /// The calls of this worker's chat belong to the session's conversation.
        package var usesHistory: Bool?
        /// Output guardrails apply, and have not seen `calls`. So protocols show only their names.
        package var isGuarded: Bool?
        /// The model has answered only without these parts of the conversation.
        package var repair: Repair?

        private enum CodingKeys: String, CodingKey {
            case provider, model, calls, text, reasoning, shortenings, steered, recall, usesHistory, isGuarded, repair
        }
    }

    private static let callsMax = 64

    package let step: RunStep
    private let show: @Sendable (ChatEvent) -> Void

    /// `show` gets the model's text and reasoning, and a reset when they are withdrawn.
    package init(in step: RunStep, show: @escaping @Sendable (ChatEvent) -> Void) {
        self.step = step
        self.show = show
    }

    package var key: String { self.step.key }

    /// Withdraws the text so far, since the model will be asked again.
    package func restart(because reason: String) {
        self.withdraw(because: reason)
        StepActivity.current?.warn(reason)
    }

    /// Like `restart`, without a warning.
    package func withdraw(because reason: String) { self.handle(.retry(reason: reason, after: .zero)) }

    package func handle(_ event: ChatEvent) {
        switch event {
        case .text, .reasoning: self.show(event)
        case .reset:
            self.show(.reset)
            self.step.reset()
        case .retry(let reason, let pause):
            self.handle(.reset)
            self.step.progress(["retry": .string(reason), "after_ms": .integer(Int(clamping: pause.wholeMilliseconds))])
        }
    }
}

extension ModelStep.Reply {
    package init(checking reply: ChatReply) throws(AgentError) {
        guard reply.toolCalls.count <= ModelStep.callsMax else {
            throw AgentError(
                .tooManyToolCalls,
                "\(reply.provider) asked for \(reply.toolCalls.count) tool calls at once; the limit is \(ModelStep.callsMax)"
            )
        }
        guard !reply.isTruncated || !reply.text.isEmpty || !reply.toolCalls.isEmpty else {
            throw reply.truncation("before it answered")
        }
        self.init(
            provider: reply.provider, model: reply.model,
            calls: reply.toolCalls.isEmpty ? nil : reply.toolCalls.map(\.embeddable),
            text: reply.text, reasoning: reply.reasoning)
    }
}

extension ChatReply {
    /// Throws if its text was cut off. A tool call that was cut off is no answer, and fails in its own step.
    ///
    /// - Parameter option: how the caller asks for partial answers.
    package func requireWholeText(unless option: String) throws(AgentError) {
        guard self.isTruncated, self.toolCalls.isEmpty else { return }
        var error = self.truncation("in the middle of its answer")
        error.hint += "; to take a partial answer, set \(option)"
        throw error
    }

    fileprivate func truncation(_ moment: String) -> AgentError {
        AgentError(
            .modelTruncated, "\(self.provider) model '\(self.model)' reached its token limit \(moment)",
            hint: "raise max_tokens, or the model's context if the conversation nearly fills that")
    }
}

extension ToolCall {
    /// Later requests embed the arguments, and JSON that is nested hundreds of levels deep cannot be encoded.
    package var embeddable: ToolCall {
        let depth = (try? JSON.decode(JSONValue.self, from: self.arguments.utf8))?.depth ?? 0
        return depth > AgentLimits.valueDepthMax
            ? ToolCall(id: self.id, name: self.name, arguments: "(nested too deeply)") : self
    }
}
