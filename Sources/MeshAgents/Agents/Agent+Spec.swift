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
        let toolbox = Toolbox(spec, environment: tools, chat: model)
        let memory = AgentMemory(spec: spec.memory, model: model, environment: tools)
        self.init(contract, inputSchema: spec.inputSchema, timeout: spec.timeout, concurrencyMax: spec.concurrencyMax) {
            run in
            try await spec.channels.replying(to: run, using: tools.http) {
                try await memory.around(run) {
                    try await ReAct(spec: spec, model: model, toolbox: toolbox.listed(in: run)).run(run)
                }
            }
        }
    }
}
