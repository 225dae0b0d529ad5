internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns

extension Pattern {
    /// Asks the model, calls the tools that it names, and repeats until it answers. The other patterns' workers do so too.
    ///
    /// - Parameters:
    ///   - isFinal: the text is the run's answer, so it streams.
    ///   - steers: the loop takes the session's steering messages.
    func react(_ role: String, _ dialog: Transcript, isFinal: Bool = false, steers: Bool = false, in run: RunContext)
        async throws -> Draft
    {
        var dialog = dialog
        let tools = self.toolbox.offered
        // Servers that enforce a response format do not let the model call tools.
        let schema = isFinal && tools.isEmpty ? self.schema : nil
        for _ in 0..<self.spec.maxIterations {
            let reply = try await self.ask(
                role, &dialog, tools: tools, schema: schema, streams: isFinal, steers: steers, in: run)
            guard let requested = reply.value.calls else {
                return Draft(
                    text: reply.modelText, streamed: reply.text, dialog: dialog, role: role,
                    reasoning: reply.value.reasoning)
            }
            let calls = dialog.withUniqueIDs(requested, step: reply.key, run: run.id)
            let results = try await self.each(of: calls, step: reply.key, in: run) { [dialog] call, key, branch in
                try await self.result(of: call, for: reply.value, in: dialog, key: key, branch)
            }
            dialog.append([reply.message(reply.modelText, calls: calls)] + results)
            try await self.renewGuidance(of: &dialog, after: results.map(\.content), in: run)
        }
        throw self.exhausted
    }

    /// Reads the instructions again if one of these results of tools says that they have changed.
    func renewGuidance(of dialog: inout Transcript, after results: [String], in run: RunContext) async throws {
        // The search reads every byte of the results, so an agent without instructions must not pay for it.
        guard self.toolbox.followsGuidance, self.toolbox.workspace != nil, Guidance.hasChanged(in: results) else {
            return
        }
        try await self.renewGuidance(of: &dialog, in: run)
    }

    /// No cut removes the instructions, so their old text would outlast the result that tells of the new one.
    ///
    /// It takes steps, so it may follow only a result with `Guidance`'s mark, or a stored journal would not replay.
    func renewGuidance(of dialog: inout Transcript, in run: RunContext) async throws {
        guard self.toolbox.followsGuidance, let workspace = self.toolbox.workspace else { return }
        dialog.guidance = try await Guidance.text(
            in: workspace, guardedBy: self.spec.guardrails, key: run.key("guidance"), in: run)
    }

    /// The prompt for what follows workers that have run at the same time. Any of them may have made the last change.
    func prompt(_ prompt: Transcript, after drafts: [Draft], in run: RunContext) async throws -> Transcript {
        guard drafts.contains(where: { $0.dialog.guidance != prompt.guidance }) else { return prompt }
        var renewed = prompt
        try await self.renewGuidance(of: &renewed, in: run)
        return renewed
    }

    func result(of call: ToolCall, for reply: Reply, in dialog: Transcript, key: String, _ run: RunContext) async throws
        -> ChatMessage
    {
        guard reply.recall == true, call.name == RecallTool.name else {
            return try await self.result(of: call, key: key, in: run)
        }
        let sessionRun = try SessionRun(of: run)
        sessionRun.note(call, at: key)
        let result = try await RecallTool(over: dialog, model: self.model, in: sessionRun).result(of: call, key: key)
        sessionRun.note(call, result: result, at: key)
        return result
    }

    /// Calls one of the agent's tools.
    func result(of call: ToolCall, key: String, in run: RunContext) async throws -> ChatMessage {
        let sessionRun = try SessionRun(of: run)
        sessionRun.note(call, at: key)
        let text = try await self.toolbox.result(of: call, key: key, in: run)
        let name = self.toolbox.unwrapped(call).name
        let usesWorkspace = self.toolbox.tools.contains { $0.name == name && $0.usesWorkspace }
        let files = self.toolbox.files(ofCallAt: key, usesWorkspace: usesWorkspace, in: run)
        let result = ChatMessage(.tool, text, toolCallID: call.id, toolName: call.name, files: files)
        sessionRun.note(call, result: result, at: key)
        return result
    }

    /// Makes the tool calls of a model's step at once, but those that work on the same files one after the other. One that
    /// lacks a secret fails the run only after the others have ended, since a retry could not repeat a canceled call that
    /// is marked `once`.
    func each<Value: Sendable>(
        of calls: [ToolCall], step: String, in run: RunContext,
        _ body: @escaping @Sendable (ToolCall, String, RunContext) async throws -> Value
    ) async throws -> [Value] {
        let tools = calls.map { call in self.toolbox.tools.first { $0.name == self.toolbox.unwrapped(call).name } }
        let users = calls.indices.filter { tools[$0]?.usesWorkspace == true }
        // Children have their own copies of the files, so they need not wait for each other.
        let ordered = users.allSatisfy { tools[$0]?.sharesWorkspace == true } ? [] : users
        // Each call has a branch even if it stays empty, since the keys of later branches count them.
        let lanes = calls.indices.map { $0 == ordered.first ? ordered : ordered.contains($0) ? [] : [$0] }
        return try await run.all(lanes) { lane, branch in
            var results: [(index: Int, result: Result<Value, AgentError>)] = []
            for index in lane {
                do {
                    results.append((index, .success(try await body(calls[index], "\(step)/\(index)", branch))))
                } catch let error as AgentError where error.has(.secretUnavailable) {
                    return results + [(index, .failure(error))]
                }
            }
            return results
        }.joined().sorted { $0.index < $1.index }.map { try $0.result.get() }
    }
}
