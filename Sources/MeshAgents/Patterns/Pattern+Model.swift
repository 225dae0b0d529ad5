internal import MeshAPI
internal import MeshDocuments
internal import MeshModels

// The model step that all patterns share.
extension Pattern {
    /// What a model step records besides what it has streamed.
    struct Reply: Codable, Sendable {
        var provider: String
        var model: String
        var calls: [ToolCall]?
        /// The model's text, if the step has streamed something else or nothing.
        var text: String?
        var reasoning: Reasoning?
        /// How often the dialog was shortened before the model took it.
        var shortenings: Int?
        /// Output guardrails apply, and have not seen `calls`. So protocols show only their names.
        var isGuarded: Bool?
    }

    private static let callsMax = 64

    /// Reasoning and tool calls would show what the rules remove from the answer.
    private var isGuarded: Bool { self.spec.guardrails.outputRules.contains { $0.action != .warn && $0.cost == nil } }

    /// One model step. Text that may become the answer `streams`, as far as the guardrails allow.
    func ask(
        _ role: String, _ dialog: Dialog, tools: [ToolDescription] = [], requiresTool: Bool = false,
        schema: JSONValue? = nil, streams: Bool, in run: RunContext
    ) async throws -> RunContext.Recorded<Reply> {
        try await run.step("model", name: role == "reasoner" ? nil : role) { step in
            try await self.spec.guardrails.checkCost(of: run)
            var request = ChatRequest(messages: dialog.messages, tools: tools, responseSchema: schema)
            request.role = self.spec.roleMap[role] ?? role
            request.requiresTool = requiresTool
            request.providerKey = try await run.providerKey()
            let streams = streams && !self.isPreliminary
            let output = streams ? self.spec.guardrails.stream(isStructured: self.spec.outputSchema != nil) : nil
            let (reply, shortenings) = try await self.chat(request, dialog, to: output, in: step)
            step.count(reply.usage)
            let streamed = try output?.finish(in: step) ?? ""
            guard reply.toolCalls.count <= Self.callsMax else {
                throw AgentError(
                    .tooManyToolCalls,
                    "\(reply.provider) asked for \(reply.toolCalls.count) tool calls at once; the limit is \(Self.callsMax)"
                )
            }
            if reply.isTruncated {
                guard !reply.text.isEmpty || !reply.toolCalls.isEmpty else {
                    throw AgentError(
                        .modelTruncated,
                        "\(reply.provider) model '\(reply.model)' reached its token limit before it answered",
                        hint: "raise the model's max_tokens, or its context if the conversation nearly fills that")
                }
                // A call that was cut off is no answer, and fails in its own step.
                if reply.toolCalls.isEmpty { step.progress(["truncated": true]) }
            }
            // Later requests embed the arguments, and JSON that is nested hundreds of levels deep cannot be encoded.
            let calls = reply.toolCalls.map { call in
                let depth = (try? JSON.decode(JSONValue.self, from: call.arguments.utf8))?.depth ?? 0
                return depth > AgentLimits.valueDepthMax
                    ? ToolCall(id: call.id, name: call.name, arguments: "(nested too deeply)") : call
            }
            return Reply(
                provider: reply.provider, model: reply.model, calls: calls.isEmpty ? nil : calls,
                text: streamed == reply.text ? nil : reply.text, reasoning: reply.reasoning,
                shortenings: shortenings == 0 ? nil : shortenings,
                isGuarded: calls.isEmpty || !self.isGuarded ? nil : true)
        }
    }

    /// While the request exceeds the model's context, the dialog is shortened.
    private func chat(_ request: ChatRequest, _ dialog: Dialog, to output: GuardedStream?, in step: RunStep)
        async throws -> (reply: ChatReply, shortenings: Int)
    {
        var (request, dialog, shortenings) = (request, dialog, 0)
        while true {
            do {
                let reply = try await self.model.chat(request) { event in
                    switch event {
                    case .text(let text): output?.add(text, to: step)
                    case .reasoning(let text): if !self.isGuarded { step.reasoning(text) }
                    case .reset:
                        output?.reset()
                        step.reset()
                    case .retry(let reason, let pause):
                        output?.reset()
                        step.retry(because: reason, after: pause)
                    }
                }
                return (reply, shortenings)
            } catch let error as AgentError where error.has(.modelContextLength) {
                guard let reason = dialog.shorten() else { throw error }
                request.messages = dialog.messages
                shortenings += 1
                output?.reset()
                step.retry(because: reason, after: .zero)
                StepActivity.current?.warn(reason)
            }
        }
    }

    /// The whole text as JSON, or else what stands between its outermost brackets: models add prose and code fences.
    static func json(in text: String) -> JSONValue? {
        let bytes = Array(text.utf8)
        // JSON that is nested hundreds of levels deep cannot be encoded again.
        func decode(_ part: ArraySlice<UInt8>) -> JSONValue? {
            guard let value = try? JSON.decode(JSONValue.self, from: part), value.depth <= 2 * AgentLimits.valueDepthMax
            else { return nil }
            return value
        }
        if let value = decode(bytes[...]) { return value }
        guard let first = bytes.firstIndex(where: "{[".utf8.contains),
            let last = bytes.lastIndex(where: "}]".utf8.contains),
            first < last
        else { return nil }
        return decode(bytes[first...last])
    }

    /// Providers repeat or omit the ids of tool calls, and refuse a history in which they do.
    static func withUniqueIDs(_ calls: [ToolCall], step: String, run: String, after messages: [ChatMessage])
        -> [ToolCall]
    {
        var used = Set(messages.compactMap(\.toolCallID) + [""])
        return calls.enumerated().map { index, call in
            if used.insert(call.id).inserted { return call }
            return ToolCall(
                id: "call_" + digest(run, step, String(index)).prefix(16), name: call.name, arguments: call.arguments)
        }
    }
}

extension RunContext.Recorded<Pattern.Reply> {
    /// The model's text before guardrails.
    var modelText: String { self.value.text ?? self.text }

    /// The assistant's message for the next request, or with another text for the session.
    func message(_ text: String, calls: [ToolCall]) -> ChatMessage {
        var message = ChatMessage(.assistant, text, toolCalls: calls)
        message.reasoning = self.value.reasoning
        return message
    }
}

extension RunStep {
    fileprivate func retry(because reason: String, after pause: Duration) {
        self.reset()
        self.progress(["retry": .string(reason), "after_ms": .integer(Int(clamping: pause.wholeMilliseconds))])
    }
}
