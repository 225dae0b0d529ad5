internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

// If a framework's step has no `purpose`, that is read from its name and from the model's reply. The reply also has the
// arguments that a step has left out.
extension RunHistory {
    /// The `name` and the `arguments` with which a framework's model has asked for the tool of this step.
    func frameworkRequest(for start: StepStart) -> JSONValue? {
        guard start.node != nil, start.kind == .tool || start.isPydanticTool else { return nil }
        let parts = start.key.split(separator: "/")
        let index = self.steps[start.key]?.index ?? .max
        let earlier = self.orderedSteps.filter { $0.index < index }.reversed()
        func objects(with field: String, in step: Step) -> [JSONValue] {
            step.end?.result?.value.parsed?.objects(with: field) ?? []
        }
        guard start.isPydanticTool else {
            // The OpenAI Agents SDK has the call's id in the key. A stream announces the call without arguments.
            return earlier.lazy.filter { $0.start.kind == .model }.flatMap { objects(with: "call_id", in: $0) }
                .filter { $0["arguments"]?.parsed != nil }
                .first { parts.last?.hasPrefix("\(start.name ?? "").\($0["call_id"]?.text ?? "")#") == true }
        }
        // The key ends in `tool.TURN.POSITION#N/NAME#N`.
        let scope = parts.dropLast(2).map { $0 + "/" }.joined()
        guard
            let position = parts.dropLast().last?.split(separator: ".").last.flatMap({ Int($0.prefix { $0 != "#" }) }),
            let reply = earlier.first(where: { $0.start.key.hasPrefix(scope + "model.request") }),
            let call = objects(with: "tool_name", in: reply).filter({ $0["part_kind"] == "tool-call" })
                .dropFirst(max(0, position)).first
        else { return nil }
        return ["name": call["tool_name"] ?? .null, "arguments": .string(call["args"]?.text ?? "")]
    }
}

extension StepStart {
    /// The kind of its `purpose`, stated or inferred.
    var purposeKind: StepKind? {
        self.purpose?.kind ?? (self.isPydanticModel ? .model : self.isPydanticTool ? .tool : nil)
    }

    /// pydantic-ai's requests to a model.
    private var isPydanticModel: Bool {
        ["model.request", "model.compact_messages", "model.count_tokens"].contains { self.name?.hasPrefix($0) == true }
    }

    fileprivate var isPydanticTool: Bool {
        self.kind == .step && self.name?.contains(".call_tool") == true
            && self.key.split(separator: "/").dropLast().last?.hasPrefix("tool.") == true
    }
}
