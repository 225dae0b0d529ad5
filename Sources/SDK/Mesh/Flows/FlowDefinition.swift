internal import MeshAPI
internal import MeshDocuments
internal import MeshRuns

/// The fields of a `kind: Flow` that mean something outside the daemon.
struct FlowDefinition {
    var name: String
    var node: FlowNode
    var card: AgentCard
    var timeout: Duration?
    var undoesOnFailure: Bool

    var json: ExactJSON {
        var spec = ["flow": self.node.json]
        spec["description"] = self.card.description.isEmpty ? nil : .string(self.card.description)
        spec["input_schema"] = self.card.inputSchema?.exact
        spec["output_schema"] = self.card.outputSchema?.exact
        spec["timeout_seconds"] = self.timeout.map { .number(Double($0.timerMilliseconds) / 1_000) }
        if self.undoesOnFailure { spec["undo_on_failure"] = true }
        return [
            "apiVersion": "meshnode/v1", "kind": "Flow", "metadata": ["name": .string(self.name)],
            "spec": .object(spec),
        ]
    }
}

extension FlowDefinition: Decodable {
    init(from decoder: any Decoder) throws {
        let top = try FieldReader(decoder)
        _ = try top.requiredChoice("apiVersion", among: ["meshnode/v1"])
        _ = try top.requiredChoice("kind", among: ["Flow"])
        self.name = try top.requiredSection("metadata").agentName("name")
        let spec = try top.requiredSection("spec")
        self.node = try spec.required("flow")
        self.timeout = try spec.duration("timeout_seconds", in: .milliseconds(1) ... .seconds(365 * 86_400))
        self.undoesOnFailure = try spec.optional("undo_on_failure") ?? false
        self.card = AgentCard(
            description: try spec.optional("description") ?? "",
            inputSchema: try spec.optional("input_schema", as: JSONSchema.Shorthand.self).map {
                JSONValue($0.schema.json)
            },
            outputSchema: try spec.optional("output_schema", as: JSONSchema.Shorthand.self).map {
                JSONValue($0.schema.json)
            })
    }
}
