package import MeshAPI
internal import MeshRuns

// The Python SDK records a result as JSON text, or as `{"typed": TEXT}` with the names of its types.
extension RunHistory.Step {
    /// The result as its function has returned it.
    package var shownResult: JSONValue? {
        guard let result = self.end?.result?.value else { return nil }
        guard self.isPython, let text = result.string ?? result["typed"]?.string,
            let parsed = try? JSON.decode(JSONValue.self, from: text.utf8),
            parsed.depth <= 4 * AgentLimits.valueDepthMax
        else { return result }
        let value = result.string == nil ? Self.withoutTypes(parsed) : parsed
        // The tool of one framework also records what it has changed in the agent's context.
        guard self.start.kind == .tool, value.object?.keys == ["output", "is_error", "context"] else { return value }
        return value["output"].map(Self.withoutTypes)
    }

    /// Whether a worker has executed it. Some steps of the node itself also name a node.
    package var isPython: Bool {
        let start = self.start
        guard start.node != nil, start.name != nil || [.now, .random, .uuid, .graph].contains(start.kind) else {
            return false
        }
        if start.kind == .tool { return start.digest == nil && start.arguments == nil }
        return ![.agent, .memory, .signal, .guardrail, .rateLimit, .remoteAgent].contains(start.kind)
    }

    private static func withoutTypes(_ value: JSONValue) -> JSONValue {
        if let elements = value.array { return .array(elements.map(self.withoutTypes)) }
        guard let members = value.object else { return value }
        guard let form = members["$"]?.string, members["class"] != nil, let inner = members["value"] else {
            return .object(members.mapValues(self.withoutTypes))
        }
        // These two have the fields, or the argument of the type's constructor, first.
        let isFirst = form == "model" || form == "call" && inner.array?.count == 1
        return self.withoutTypes(isFirst ? inner.array?.first ?? inner : inner)
    }
}

extension RunHistory.Step {
    /// Nil unless it is a model's step that has succeeded.
    package var reply: ModelStep.Reply? {
        guard self.start.kind == .model, self.start.node == nil, let result = self.end?.result else { return nil }
        return try? JSON.decode(ModelStep.Reply.self, from: result.bytes)
    }
}
