internal import MeshAPI
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns

// The tools and the format of a `ClientRequest`.
extension Pattern {
    /// The pattern as the run's caller has asked for it. A child's caller is its parent, whatever its context says.
    func serving(_ run: RunContext) -> Pattern {
        guard let client = ClientRequest(in: run.variables), client.agent == run.agent, run.host.node?.isChild != true
        else { return self }
        var pattern = self
        pattern.client = client
        pattern.toolbox.tools.removeAll { client.has($0.name) }
        if let format = client.format, format != ClientRequest.anyObject || self.spec.outputSchema == nil {
            // A schema that this node cannot check is still shown to the model.
            let outline: JSONValue = format["type"] == "array" ? ["type": "array"] : ClientRequest.anyObject
            pattern.spec.outputSchema = (try? JSONSchema(format)) ?? (try? JSONSchema(outline))
            pattern.format = format
        }
        return pattern
    }

    /// The answering loop, in which the model has the caller's tools beside the agent's.
    ///
    /// - Parameter turn: the messages since the run's input that the conversation keeps, as far as they are known.
    /// - Throws: `ClientCalls` if the model calls the caller's tools.
    func converse(_ dialog: Transcript, turn: inout [ChatMessage], in run: RunContext) async throws -> Draft {
        var dialog = dialog
        var repairs = 0
        let known = turn.count
        let role = self.spec.pattern == .react ? "reasoner" : "synthesizer"
        for iteration in 1...self.spec.maxIterations + self.spec.maxRepairs {
            guard iteration - repairs <= self.spec.maxIterations else { break }
            let mustCall = self.client.requiresCall && (repairs > 0 || iteration == self.spec.maxIterations)
            let tools = self.client.descriptions + (mustCall ? [] : self.toolbox.offered)
            let reply = try await self.ask(
                role, &dialog, tools: tools, requiresTool: self.client.requiresCall,
                schema: tools.isEmpty ? self.schema : nil, streams: !self.client.requiresCall, in: run)
            guard let requested = reply.value.calls else {
                guard self.client.requiresCall else {
                    return Draft(
                        text: reply.modelText, streamed: reply.text, dialog: dialog, role: role,
                        reasoning: reply.value.reasoning)
                }
                let names = self.client.tools.map(\.name).joined(separator: ", ")
                guard repairs < self.spec.maxRepairs else {
                    throw AgentError(
                        .invalidOutput, "tool_choice requires a call, and the model called none of: \(names)",
                        hint: "use a model that is trained for tools, or raise orchestration.max_repairs")
                }
                repairs += 1
                dialog = dialog.adding(reply.modelText, as: .assistant).adding("Answer with a call of: \(names).")
                continue
            }
            var calls = dialog.withUniqueIDs(requested, step: reply.key, run: run.id)
            let results = try await self.results(of: calls, for: reply, in: dialog, run)
            let open = calls.filter { call in !results.contains { $0.toolCallID == call.id } }
            if !self.client.allowsParallelCalls { calls.removeAll(where: open.dropFirst().contains) }
            // The conversation keeps only the text that has passed the guardrails.
            turn += [reply.message(reply.text, calls: calls)] + results
            guard open.isEmpty else { throw try await self.handOver(Array(turn[known...]), in: run) }
            dialog.append([reply.message(reply.modelText, calls: calls)] + results)
        }
        throw self.exhausted
    }

    /// Those of the agent's own tools, and the errors for invalid calls of the caller's.
    private func results(
        of calls: [ToolCall], for reply: RunContext.Recorded<Reply>, in dialog: Transcript, _ run: RunContext
    ) async throws -> [ChatMessage] {
        try await self.each(of: calls, step: reply.key, in: run) { call, key, branch -> ChatMessage? in
            guard self.client.has(call.name) else {
                var result = try await self.result(of: call, for: reply.value, in: dialog, key: key, branch)
                if let error = self.error(ifUnknown: call, in: reply.value) { result.content = "Error: \(error)" }
                return result
            }
            guard case .failure(let error) = self.client.arguments(of: call) else { return nil }
            return ChatMessage(.tool, "Error: \(error)", toolCallID: call.id, toolName: call.name)
        }.compactMap(\.self)
    }

    /// The toolbox's own error lacks the caller's tools, so a model that has misspelled one would give up.
    private func error(ifUnknown call: ToolCall, in reply: Reply) -> AgentError? {
        guard !self.client.tools.isEmpty, reply.recall != true || call.name != RecallTool.name,
            !self.toolbox.tools.contains(where: { $0.name == call.name })
        else { return nil }
        let names = self.client.tools.map(\.name) + self.toolbox.offered.map(\.name)
        guard !names.contains(call.name) else { return nil }
        return AgentError(
            .unknownTool, "there is no tool '\(call.name.prefix(64))'",
            hint: "the tools are: \(names.joined(separator: ", "))")
    }

    /// Records this run's messages for the next run. The calls without a result go to the caller.
    private func handOver(_ messages: [ChatMessage], in run: RunContext) async throws -> ClientCalls {
        var messages = messages
        let last = messages.lastIndex { $0.role == .assistant } ?? 0
        var calls = messages[last].toolCalls ?? []
        let open = calls.indices.filter { index in !messages[last...].contains { $0.toolCallID == calls[index].id } }
        // The arguments leave the agent, as an answer does.
        let arguments = try await self.spec.guardrails.output(
            .array(try open.map { try self.client.arguments(of: calls[$0]).get() }), in: run)
        let hasHistory = messages.count > 1 || messages[last].reasoning != nil
        for (position, index) in open.enumerated() {
            calls[index].id = ClientRequest.callID(run: run.id, index: position, hasHistory: hasHistory)
            calls[index].arguments = arguments.array?[position].json ?? "{}"
        }
        messages[last].toolCalls = calls
        // The next run has no access to this run's files.
        for index in messages.indices { messages[index].files = nil }
        _ = try await run.step(ClientRequest.step, key: ClientRequest.step) { _ in hasHistory ? messages : [] }
        // A caller that has asked for JSON would parse the text.
        let text = self.spec.outputSchema == nil ? messages[last].content : ""
        return ClientCalls(output: ["text": .string(text), "tool_calls": JSONValue(encoding: open.map { calls[$0] })])
    }
}
