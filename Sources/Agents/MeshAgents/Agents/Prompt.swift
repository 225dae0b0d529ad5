internal import MeshAPI
internal import MeshDocuments
internal import MeshEngine
internal import MeshJournal
internal import MeshKnowledge
internal import MeshRuns

/// What precedes a run's input: the system prompt, the recent conversation, and what was recalled.
struct Prompt {
    let spec: AgentSpec
    /// Writes summaries.
    let model: any ChatModel
    /// The schema of the answer.
    let schema: JSONValue?
    /// False if the caller's conversation replaces the session's.
    let usesSession: Bool
    let toolbox: Toolbox

    func transcript(in run: RunContext) async throws -> Transcript {
        let recall = Recall.current
        let supplied = SuppliedConversation(of: run)
        let memory = self.spec.memory
        var transcript = self.usesSession ? try await self.session(in: run) : Transcript()
        transcript.supply(supplied.last(exchanges: memory.exchangesMax))
        if case .tokenBudget(let budget) = memory.strategy { transcript.limitHistory(toTokens: budget) }
        let history = transcript.history
        let summary = transcript.summary
        let template = self.spec.systemPrompt?.source ?? ""
        let members = try await self.membersOfInput(of: run)
        let rendered = try await self.spec.guardrails.prompt(in: run) {
            let variables = Self.variables(of: $0, history: history, summary: summary, recall)
            return try self.spec.systemPrompt?.render(members.merging(variables) { $1 }) ?? ""
        }
        var parts = [rendered, self.toolbox.skills?.catalog ?? ""]
        if Recall.template(template, places: "memory.conversation_summary") {
            transcript.placedSummary = summary
        } else if case .summary = memory.strategy, !summary.isEmpty {
            transcript.placedSummary = summary
            parts.append("Summary of the earlier conversation:\n" + summary)
        }
        parts += supplied.instructions
        if let schema = self.schema {
            parts.append("Give your final answer as JSON only. It must match this JSON Schema: \(schema.json)")
        }
        let system = parts.filter { !$0.isEmpty }.joined(separator: "\n\n")
        transcript.system = system.isEmpty ? [] : [ChatMessage(.system, system)]
        transcript.recalled = recall.text(besides: template)
        transcript.files = run.files
        transcript.guidance = self.toolbox.guidance
        return transcript
    }

    private func session(in run: RunContext) async throws -> Transcript {
        let sessionRun = try SessionRun(of: run)
        var transcript = try await sessionRun.transcript(self.spec.memory.window) { messages, key in
            try await self.spec.guardrails.filter(&messages, key: key, in: run)
        }
        if case .summary(let kept, let after) = self.spec.memory.strategy {
            try await ContextManager(self.model, in: sessionRun).summarize(
                &transcript, keeping: kept, above: after, in: run)
        }
        return transcript
    }

    /// Those that may be variables. A browser's token sets only the ones that an input schema names.
    private func membersOfInput(of run: RunContext) async throws -> [String: JSONValue] {
        let members = run.input.object?.dictionary ?? [:]
        guard let uninvited = run.uninvitedNames, let read = self.spec.systemPrompt?.variables else { return members }
        let given = Self.variables(of: run, history: [], summary: "", Recall.current)
        let names = read.subtracting(self.spec.inputSchema?.propertyNames ?? []).filter {
            members[$0] != nil && given[$0] == nil && uninvited.contains($0)
        }
        guard let name = names.min() else { return members }
        let problem = "a browser's token may not set the prompt's variable '\(name)' through the input"
        let fix = "name it in the input_schema of \(run.agent) to allow that"
        // A child cannot tell the token's value from its caller's, and the token must not remove its caller's either.
        guard run.host.node?.isChild != true else { throw AgentError(.invalidContext, problem, hint: fix) }
        try await SessionRun(of: run).warn("\(problem), so the variable is undefined; \(fix)")
        return members.filter { !names.contains($0.key) }
    }

    /// The request's context, which cannot replace the built-in names. Both win over the members of an input object.
    private static func variables(of run: RunContext, history: [ChatMessage], summary: String, _ recall: Recall)
        -> [String: JSONValue]
    {
        let turns = history.filter { $0.role != .tool && !$0.content.isEmpty }.map { message -> JSONValue in
            ["role": .string(message.role.rawValue), "content": .string(message.content)]
        }
        let memory: JSONValue = [
            "conversation": .array(turns), "conversation_summary": .string(summary),
            "semantic": JSONValue(encoding: recall.semantic), "episodic": JSONValue(encoding: recall.episodes),
        ]
        var builtIn: [String: JSONValue] = [
            "input": run.input, "query": run.input["query"] ?? .string(run.input.text),
            "session_id": .string(run.session ?? ""), "memory": memory,
        ]
        if !recall.knowledge.isEmpty { builtIn["knowledge"] = .string(recall.knowledgeText) }
        return run.variables.merging(builtIn) { $1 }
    }
}
