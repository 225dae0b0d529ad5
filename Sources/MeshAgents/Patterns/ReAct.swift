internal import MeshAPI
internal import MeshDocuments
internal import MeshModels

/// The ReAct pattern: ask the model, call the tools that it names, and repeat until it answers.
struct ReAct: Sendable {
    /// What a model step records besides its text.
    struct Reply: Codable, Sendable {
        var provider: String
        var model: String
        var calls: [ToolCall]?
    }

    private static let callsMax = 64

    let spec: AgentSpec
    let model: any ChatModel
    let toolbox: Toolbox

    func run(_ run: RunContext) async throws -> JSONValue {
        let question = ChatMessage(.user, run.input.text)
        run.remember(question)
        var messages = try await Prompt(spec: self.spec).messages(in: run) + [question]
        let earlier = messages.count - 1
        for _ in 0..<self.spec.maxIterations {
            // Servers that enforce a response format do not let the model call tools.
            let schema = self.spec.tools.isEmpty ? self.spec.outputSchema?.json : nil
            let reply = try await self.ask(
                ChatRequest(messages: messages, tools: self.toolbox.descriptions, responseSchema: schema),
                earlier: earlier, in: run)
            guard let requested = reply.value.calls else {
                return try await self.answer(reply.text, after: messages, earlier: earlier, in: run)
            }
            let calls = Self.withUniqueIDs(requested, step: reply.key, run: run.id, after: messages)
            let request = ChatMessage(.assistant, reply.text, toolCalls: calls)
            run.remember(request)
            messages.append(request)
            messages += try await run.all(Array(calls.enumerated())) { entry, branch in
                let (index, call) = entry
                let text = try await self.toolbox.result(of: call, key: "\(reply.key)/\(index)", in: branch)
                let result = ChatMessage(.tool, text, toolCallID: call.id, toolName: call.name)
                branch.remember(result)
                return result
            }
        }
        throw AgentError(
            "max_iterations", "the model still called tools after \(self.spec.maxIterations) iterations",
            hint: "raise orchestration.max_iterations, or tell the model in its prompt when to answer")
    }

    /// One model step. The first `earlier` messages are from before this run.
    private func ask(_ request: ChatRequest, earlier: Int, in run: RunContext) async throws
        -> RunContext.Recorded<Reply>
    {
        try await run.step("model") { step in
            var request = request
            request.role = self.spec.roleMap["reasoner"] ?? "reasoner"
            request.providerKey = try await run.providerKey()
            let reply = try await self.chat(request, earlier: earlier, in: step)
            step.count(reply.usage)
            guard reply.toolCalls.count <= Self.callsMax else {
                throw AgentError(
                    "too_many_tool_calls",
                    "\(reply.provider) asked for \(reply.toolCalls.count) tool calls at once; the limit is \(Self.callsMax)"
                )
            }
            if reply.isTruncated {
                guard !reply.text.isEmpty || !reply.toolCalls.isEmpty else {
                    throw AgentError(
                        "model_truncated",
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
            return Reply(provider: reply.provider, model: reply.model, calls: calls.isEmpty ? nil : calls)
        }
    }

    /// While the request exceeds the model's context, the older half of the session's exchanges is left out.
    private func chat(_ request: ChatRequest, earlier: Int, in step: RunStep) async throws -> ChatReply {
        var (request, earlier) = (request, earlier)
        while true {
            do {
                return try await self.model.chat(request) { event in
                    switch event {
                    case .text(let text): step.chunk(text)
                    case .retry(let reason, let pause): step.retry(because: reason, after: pause)
                    }
                }
            } catch let error as AgentError where error.code == "model_context_length" {
                let starts = (0...earlier).filter { request.messages[$0].role == .user }
                guard starts.count > 1 else { throw error }
                let dropped = starts[0]..<starts[starts.count / 2]
                request.messages.removeSubrange(dropped)
                earlier -= dropped.count
                step.retry(
                    because: "the conversation exceeds the model's context, so its older half is left out", after: .zero
                )
            }
        }
    }

    /// The run's output. An answer that breaks the output schema goes back to the model.
    private func answer(_ text: String, after messages: [ChatMessage], earlier: Int, in run: RunContext) async throws
        -> JSONValue
    {
        guard let schema = self.spec.outputSchema else {
            run.remember(ChatMessage(.assistant, text))
            return .string(text)
        }
        var (text, messages, repairs) = (text, messages, 0)
        while true {
            let value = Self.json(in: text)
            let violations = (value.map(schema.violations) ?? ["it is not JSON"]).prefix(8).joined(separator: "; ")
            if let value, violations.isEmpty {
                run.remember(ChatMessage(.assistant, text))
                return value
            }
            guard repairs < self.spec.maxRepairs else {
                throw AgentError(
                    "invalid_output", "the model's answer does not match output_schema: \(violations)",
                    hint: "simplify the schema, use a stronger model, or raise orchestration.max_repairs")
            }
            repairs += 1
            messages += [
                ChatMessage(.assistant, text),
                ChatMessage(
                    .user,
                    "That answer is invalid: \(violations). Answer again, with only JSON that matches the schema."),
            ]
            text = try await self.ask(
                ChatRequest(messages: messages, responseSchema: schema.json), earlier: earlier, in: run
            ).text
        }
    }

    /// The whole text as JSON, or else what stands between its outermost brackets: models add prose and code fences.
    private static func json(in text: String) -> JSONValue? {
        let bytes = Array(text.utf8)
        if let value = try? JSON.decode(JSONValue.self, from: bytes) { return value }
        guard let first = bytes.firstIndex(where: "{[".utf8.contains),
            let last = bytes.lastIndex(where: "}]".utf8.contains),
            first < last
        else { return nil }
        return try? JSON.decode(from: bytes[first...last])
    }

    /// Providers repeat or omit the ids of tool calls, and refuse a history in which they do.
    private static func withUniqueIDs(_ calls: [ToolCall], step: String, run: String, after messages: [ChatMessage])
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

extension RunStep {
    fileprivate func retry(because reason: String, after pause: Duration) {
        self.reset()
        self.progress(["retry": .string(reason), "after_ms": .integer(Int(clamping: pause.wholeMilliseconds))])
    }
}
