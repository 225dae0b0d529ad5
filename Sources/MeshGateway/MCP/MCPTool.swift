internal import MeshAPI
internal import MeshAgents

/// An agent as an MCP tool. Arguments and structured results are objects, so other values are wrapped.
struct MCPTool: Sendable {
    let agent: AgentContract

    /// Nil for an agent that cannot be called or has opted out.
    init?(_ agent: AgentContract) {
        guard agent.invocable, agent.mcp != false else { return nil }
        self.agent = agent
    }

    /// A YAML agent without a schema takes any value, but a model should give it text.
    private var inputSchema: JSONValue {
        guard self.agent.inputSchema == [:], self.agent.kind == "Agent" else { return self.agent.inputSchema }
        return ["type": "string", "description": "The question or task for the agent."]
    }

    private var wrapsInput: Bool { self.inputSchema["type"] != "object" }
    private var needsInput: Bool { self.inputSchema != [:] && !self.inputSchema.namesType("null") }

    /// Nil if the output is text, or is not described.
    private var outputSchema: JSONValue? {
        let schema = self.agent.outputSchema
        guard schema != [:], schema["type"] != "string" else { return nil }
        return schema["type"] == "object" ? schema : Self.wrapping(schema, as: "result", isRequired: true)
    }

    var json: JSONValue {
        JSONValue(present: [
            "name": .string(self.agent.name),
            "description": self.agent.description.isEmpty ? nil : .string(self.agent.description),
            "inputSchema": self.wrapsInput
                ? Self.wrapping(self.inputSchema, as: "input", isRequired: self.needsInput) : self.inputSchema,
            "outputSchema": self.outputSchema,
        ])
    }

    /// Nil if a wrapped input is missing.
    func input(from arguments: JSONValue) -> JSONValue? {
        self.wrapsInput ? arguments["input"] ?? (self.needsInput ? nil : .null) : arguments
    }

    /// The result for a run that has ended.
    func result(of run: RunView) -> JSONValue {
        guard run.status == .completed else {
            let cause = run.error.map { "failed with \($0.code): \($0)" }
            return Self.failure(
                "run \(run.id) \(run.status == .failed ? cause ?? "failed" : "was canceled")", run: run.id)
        }
        let output = run.output ?? .null
        let wraps = self.outputSchema != nil && self.agent.outputSchema["type"] != "object"
        let structured: JSONValue? = wraps ? ["result": output] : output.object.map(JSONValue.object)
        return JSONValue(present: [
            "content": [["type": "text", "text": .string(output.text)]], "structuredContent": structured,
            "isError": false, "_meta": ["meshnode/run": .string(run.id)],
        ])
    }

    /// A result that tells the calling model what went wrong.
    static func failure(_ text: String, run: String? = nil) -> JSONValue {
        JSONValue(present: [
            "content": [["type": "text", "text": .string(text)]], "isError": true,
            "_meta": run.map { ["meshnode/run": .string($0)] },
        ])
    }

    /// References point at the root, so the definitions move there.
    private static func wrapping(_ schema: JSONValue, as name: String, isRequired: Bool) -> JSONValue {
        var inner = schema.object ?? [:]
        let (definitions, older) = (inner.removeValue(forKey: "$defs"), inner.removeValue(forKey: "definitions"))
        return JSONValue(present: [
            "type": "object", "properties": .object([name: .object(inner)]),
            "required": isRequired ? [.string(name)] : nil, "$defs": definitions, "definitions": older,
        ])
    }
}
