internal import MeshAPI
internal import MeshDocuments
public import MeshModels

extension Agent {
    /// The agent that a `kind: Agent` definition describes.
    public init(_ spec: AgentSpec, model: any ChatModel, tools: ToolEnvironment) {
        var contract = AgentContract(name: spec.name)
        contract.description = spec.description
        contract.namespace = spec.namespace
        contract.labels = spec.labels
        contract.version = spec.version
        contract.inputSchema = spec.inputSchema?.json ?? [:]
        contract.outputSchema = spec.outputSchema?.json ?? ["type": "string"]
        contract.tools = spec.tools.map(\.name)
        let pattern = ReAct(
            spec: spec, model: model, toolbox: Toolbox(tools: spec.tools, environment: tools, model: spec.model))
        self.init(contract, inputSchema: spec.inputSchema, timeout: spec.timeout, concurrencyMax: spec.concurrencyMax) {
            try await pattern.run($0)
        }
    }
}
