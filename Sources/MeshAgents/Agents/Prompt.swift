internal import MeshAPI
internal import MeshDocuments
internal import MeshEngine
internal import MeshRuns

/// The messages that precede a run's input: the system prompt with what was recalled, and the recent conversation.
struct Prompt {
    let spec: AgentSpec
    /// Of the answer.
    let schema: JSONValue?
    /// False if the caller's conversation replaces the session's.
    let usesSession: Bool

    func messages(in run: RunContext) async throws -> [ChatMessage] {
        let (recall, supplied) = (Recall.current, SuppliedConversation(of: run))
        // An exchange is two turns: the user's, and the agent's with its tool calls.
        let exchanges = (self.spec.memory.turnsMax + 1) / 2
        var history = supplied.last(exchanges: exchanges)
        if self.usesSession {
            let stored = try await run.conversation(lastExchanges: recall.history == nil ? exchanges : 0)
            history = (recall.history ?? stored.filter { $0.role != .system }) + history
        }
        if case .tokenBudget(let budget) = self.spec.memory.strategy { history = history.last(tokens: budget) }
        let rendered = try await self.spec.guardrails.prompt(in: run) {
            try self.spec.systemPrompt?.render(Self.variables(of: $0, history: history, recall)) ?? ""
        }
        var parts = [rendered]
        parts += recall.sections(besides: self.spec.systemPrompt?.source ?? "")
        parts += supplied.instructions
        if let schema = self.schema {
            parts.append("Give your final answer as JSON only. It must match this JSON Schema: \(schema.json)")
        }
        let system = parts.filter { !$0.isEmpty }.joined(separator: "\n\n")
        return (system.isEmpty ? [] : [ChatMessage(.system, system)]) + history
    }

    /// The request's context wins over the members of an input object, and neither can replace the built-in names.
    private static func variables(of run: RunContext, history: [ChatMessage], _ recall: Recall) -> [String: JSONValue] {
        let turns = history.filter { $0.role != .tool && !$0.content.isEmpty }.map { message -> JSONValue in
            ["role": .string(message.role.rawValue), "content": .string(message.content)]
        }
        let memory: JSONValue = [
            "conversation": .array(turns), "conversation_summary": .string(recall.summary),
            "semantic": JSONValue(encoding: recall.semantic), "episodic": JSONValue(encoding: recall.episodes),
        ]
        var builtIn: [String: JSONValue] = [
            "input": run.input, "query": run.input["query"] ?? .string(run.input.text),
            "session_id": .string(run.session ?? ""), "memory": memory,
        ]
        if !recall.knowledge.isEmpty { builtIn["knowledge"] = .string(recall.knowledgeText) }
        return (run.input.object?.dictionary ?? [:]).merging(run.variables) { $1 }.merging(builtIn) { $1 }
    }
}
