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
    }

    private static let callsMax = 64

    /// One model step. Text that may become the answer `streams`, as far as the guardrails allow.
    func ask(
        _ role: String, _ dialog: Dialog, tools: [ToolDescription] = [], schema: JSONValue? = nil, streams: Bool,
        in run: RunContext
    ) async throws -> RunContext.Recorded<Reply> {
        try await run.step("model", name: role == "reasoner" ? nil : role) { step in
            try await self.spec.guardrails.checkCost(of: run)
            var request = ChatRequest(messages: dialog.messages, tools: tools, responseSchema: schema)
            request.role = self.spec.roleMap[role] ?? role
            request.providerKey = try await run.providerKey()
            let output = streams ? self.spec.guardrails.stream(isStructured: self.spec.outputSchema != nil) : nil
            let reply = try await self.chat(request, earlier: dialog.earlier, to: output, in: step)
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
                        hint: "raise the model's max_tokens")
                }
                step.progress(["truncated": true])
            }
            // Later requests embed the arguments, and JSON that is nested hundreds of levels deep cannot be encoded.
            let calls = reply.toolCalls.map { call in
                let depth = (try? JSON.decode(JSONValue.self, from: call.arguments.utf8))?.depth ?? 0
                return depth > AgentLimits.valueDepthMax
                    ? ToolCall(id: call.id, name: call.name, arguments: "(nested too deeply)") : call
            }
            return Reply(
                provider: reply.provider, model: reply.model, calls: calls.isEmpty ? nil : calls,
                text: streamed == reply.text ? nil : reply.text)
        }
    }

    /// While the request exceeds the model's context, the older half of the session's exchanges is left out.
    private func chat(_ request: ChatRequest, earlier: Int, to output: GuardedStream?, in step: RunStep) async throws
        -> ChatReply
    {
        var (request, earlier) = (request, earlier)
        while true {
            do {
                return try await self.model.chat(request) { event in
                    switch event {
                    case .text(let text): output?.add(text, to: step)
                    case .retry(let reason, let pause):
                        output?.reset()
                        step.retry(because: reason, after: pause)
                    }
                }
            } catch let error as AgentError where error.has(.modelContextLength) {
                let starts = (0...earlier).filter { request.messages[$0].role == .user }
                guard starts.count > 1 else { throw error }
                let dropped = starts[0]..<starts[starts.count / 2]
                request.messages.removeSubrange(dropped)
                earlier -= dropped.count
                output?.reset()
                step.retry(
                    because: "the conversation exceeds the model's context, so its older half is left out", after: .zero
                )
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
}

extension RunStep {
    fileprivate func retry(because reason: String, after pause: Duration) {
        self.reset()
        self.progress(["retry": .string(reason), "after_ms": .integer(Int(clamping: pause.wholeMilliseconds))])
    }
}
