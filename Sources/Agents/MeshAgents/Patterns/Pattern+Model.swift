internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns

// The model step that all patterns share.
extension Pattern {
    typealias Reply = ModelStep.Reply

    /// Reasoning and tool calls would show what the rules remove from the answer.
    private var isGuarded: Bool { self.spec.guardrails.outputRules.contains { $0.action != .warn && $0.cost == nil } }

    /// One model step. Text that may become the answer `streams`, as far as the guardrails allow.
    ///
    /// - Parameters:
    ///   - dialog: gets the cuts and the steering messages that come before the reply.
    ///   - steers: the step takes the session's steering messages.
    func ask(
        _ role: String, _ dialog: inout Transcript, tools: [ToolDescription] = [], requiresTool: Bool = false,
        schema: JSONValue? = nil, streams: Bool, steers: Bool = false, in run: RunContext
    ) async throws -> RunContext.Recorded<Reply> {
        let sessionRun = try SessionRun(of: run)
        var manager = ContextManager(self.model, in: sessionRun)
        manager.mayRecall = self.toolbox.permitsRecall && !self.client.requiresCall
        manager.isSupplied = SuppliedConversation.exists(in: run.variables)
        if let truncation = self.client.truncation {
            manager.overflow = truncation == .auto ? .drop : .fail
            manager.mayRecall = false
        }
        if steers { manager.steering = { try await self.spec.guardrails.steering($0, key: $1, in: run) } }
        // These two patterns learn only from a reply whether it is their answer.
        let mayAnswer =
            !self.isPreliminary && (streams || requiresTool || [.supervisor, .swarm].contains(self.spec.pattern))
        let recorded = try await run.step("model", name: role == "reasoner" ? nil : role) { step -> Reply in
            try await self.spec.guardrails.checkCost(of: run)
            var request = ChatRequest(messages: [], tools: tools, responseSchema: schema)
            request.role = self.spec.roleMap[role] ?? role
            request.requiresTool = requiresTool
            if mayAnswer { request.tokensMax = self.client.tokensMax }
            let streams = streams && !self.isPreliminary
            let output = streams ? self.spec.guardrails.stream(isStructured: self.spec.outputSchema != nil) : nil
            let call = ModelStep(in: step) { event in
                switch event {
                case .text(let text): output?.add(text, to: step)
                case .reasoning(let text): if !self.isGuarded { step.output.reasoning(text) }
                case .reset, .retry: output?.reset()
                }
            }
            let (answer, checked) = try await manager.ask(request, about: &dialog, in: call)
            var reply = checked
            let streamed = try output?.finish(in: step) ?? ""
            if !self.spec.allowsPartialAnswers, !mayAnswer || !run.acceptsPartialAnswer {
                try answer.requireWholeText(unless: "'partial_answers: true' in the spec of \(run.agent)")
            }
            if answer.isTruncated, reply.calls == nil { step.progress(["truncated": true]) }
            if streamed == reply.text { reply.text = nil }
            if reply.calls != nil, self.isGuarded { reply.isGuarded = true }
            return reply
        }
        sessionRun.replay(recorded.value, of: recorded.key, in: &dialog)
        return recorded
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
