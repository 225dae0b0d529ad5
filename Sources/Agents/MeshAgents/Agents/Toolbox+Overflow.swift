internal import MeshAPI
internal import MeshRuns

// OpenAI and Groq refuse a request with more than 128 tools, which several MCP servers can have together.
extension Toolbox {
    private static let overflowName = "call_other_tool"

    /// The tools of a request. Those past the limit are described in the last one, which calls them.
    var offered: [ToolDescription] {
        let all = self.descriptions
        guard all.count > AgentSpec.toolsMax else { return all }
        let others = all[(AgentSpec.toolsMax - 1)...]
        let lines = others.map { "- \($0.name): \($0.description) Arguments: \($0.parameters.json)" }
        let parameters: JSONValue = [
            "type": "object", "required": ["name", "arguments"],
            "properties": [
                "name": ["type": "string", "enum": .array(others.map { .string($0.name) })],
                "arguments": ["type": "object"],
            ],
        ]
        let overflow = ToolDescription(
            name: Self.overflowName, description: "Calls one of these tools:\n" + lines.joined(separator: "\n"),
            parameters: parameters)
        return all[..<others.startIndex] + [overflow]
    }

    /// The call that a call of the last tool stands for. Any other stays as it is.
    func unwrapped(_ call: ToolCall) -> ToolCall {
        guard call.name == Self.overflowName, self.tools.count > AgentSpec.toolsMax,
            let wrapper = try? JSON.decode(JSONValue.self, from: call.arguments.utf8),
            wrapper.depth <= AgentLimits.valueDepthMax, let name = wrapper["name"]?.string
        else { return call }
        var inner = call
        inner.name = name
        inner.arguments = wrapper["arguments"]?.text ?? "{}"
        return inner
    }
}
