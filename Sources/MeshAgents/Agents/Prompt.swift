internal import MeshAPI
internal import MeshDocuments
internal import MeshModels

/// The messages that precede a run's input: the system prompt and the session's recent conversation.
struct Prompt {
    let spec: AgentSpec

    func messages(in run: RunContext) async throws -> [ChatMessage] {
        // An exchange is two turns: the user's, and the agent's with its tool calls.
        let (exchanges, supplied) = ((self.spec.turnsMax + 1) / 2, SuppliedConversation(in: run.variables))
        let history = try await run.conversation(lastExchanges: exchanges) + supplied.last(exchanges: exchanges)
        var parts = [try self.spec.systemPrompt?.render(Self.variables(of: run, history: history)) ?? ""]
        parts += supplied.instructions
        if let schema = self.spec.outputSchema {
            parts.append("Give your final answer as JSON only. It must match this JSON Schema: \(schema.json.json)")
        }
        let system = parts.filter { !$0.isEmpty }.joined(separator: "\n\n")
        return (system.isEmpty ? [] : [ChatMessage(.system, system)]) + history
    }

    /// The request's context wins over the members of an input object, and neither can replace the built-in names.
    private static func variables(of run: RunContext, history: [ChatMessage]) -> [String: JSONValue] {
        let turns = history.filter { $0.role != .tool && !$0.content.isEmpty }.map { message -> JSONValue in
            ["role": .string(message.role.rawValue), "content": .string(message.content)]
        }
        let builtIn: [String: JSONValue] = [
            "input": run.input, "query": run.input["query"] ?? .string(run.input.text),
            "session_id": .string(run.session ?? ""), "memory": ["conversation": .array(turns)],
        ]
        return (run.input.object ?? [:]).merging(run.variables) { $1 }.merging(builtIn) { $1 }
    }
}
