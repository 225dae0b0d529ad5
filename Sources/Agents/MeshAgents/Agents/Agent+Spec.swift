internal import MeshAPI
internal import MeshAstromesh
internal import MeshDocuments
public import MeshEngine
internal import MeshJournal
public import MeshRuns

extension Agent {
    /// The agent that a `kind: Agent` definition describes.
    public init(_ spec: AgentSpec, model: any ChatModel, tools: ToolEnvironment) {
        let toolbox = Toolbox(spec, environment: tools, chat: model)
        let memory = AgentMemory(spec: spec.memory, model: model, environment: tools)
        let hasWorkspace = toolbox.hasWorkspace
        self.init(
            spec.contract, inputSchema: spec.inputSchema, timeout: spec.timeout, concurrencyMax: spec.concurrencyMax,
            holdsSlot: spec.holdsSlot
        ) { original in
            if spec.recordsSteps == false { original.host.node?.stopRecording() }
            if let rules = spec.guardrails.forSteps { original.host.node?.record(guardrails: rules) }
            return try await spec.channels.replying(to: original, using: tools.http) {
                let run = try await spec.guardrails.input(of: original)
                let guarded = try await spec.guardrails.guardingFiles(of: run, for: model, guardian: tools.guardian)
                let inputs =
                    hasWorkspace ? try await WorkspaceInputs(of: run, guardedBy: guarded as? GuardedFiles) : nil
                let workspace = try await inputs?.workspace(of: run)
                let output: JSONValue
                do {
                    output = try await memory.around(run) {
                        let model = FileLoader(model: guarded, run: run, guardian: tools.guardian, inputs: inputs)
                        var listed = try await toolbox.listed(in: run, skills: spec.skills)
                        listed.workspace = workspace
                        if let skills = listed.skills {
                            try SessionRun(of: run).note(skills: skills.skills.mapValues(\.instructions))
                        }
                        if let workspace, listed.followsGuidance {
                            listed.guidance = try await Guidance.text(
                                in: workspace, guardedBy: spec.guardrails, key: "guidance", in: run)
                        }
                        return try await Pattern(spec: spec, model: model, toolbox: listed).run(run)
                    }
                } catch let calls as ClientCalls {
                    return calls.output
                }
                try await spec.chain?.run(after: output, in: run)
                return output
            }
        }
        self.model = model
        self.needs = spec.needs
        self.hasFlow = spec.chain != nil
        self.flowControl = spec.flowControl
        self.retention = spec.retention
        self.needsSandbox = spec.tools.contains(where: \.needsSandbox)
        self.hasScratch = spec.tools.contains(where: \.hasScratch)
        self.hasNetwork = spec.tools.contains(where: \.hasNetwork)
        self.hasWorkspace = hasWorkspace
        self.isGuarded = spec.guardrails.hidesText
        self.checksInput = !spec.guardrails.inputRules.isEmpty
        self.exchangeStyle = spec.pattern == .react ? .rounds : .calls
        if !spec.tools.isEmpty || spec.skills != nil { self.tools = toolbox }
    }

    /// A flow whose `tool` nodes call built-in tools, and otherwise agents.
    public init(_ spec: FlowSpec, tools: ToolEnvironment) {
        self.init(spec) { name, arguments, run in
            guard let tool = ToolSpec.builtin(named: name) else { return try await run.call(name, arguments) }
            let call = ToolCall(id: "", name: name, arguments: arguments.json)
            let text = try await Toolbox(only: tool, environment: tools).perform(call, key: run.key("tool"), in: run)
            guard let value = try? JSON.decode(JSONValue.self, from: text.utf8),
                value.depth <= AgentLimits.valueDepthMax
            else { return .string(text) }
            return value
        }
        self.function = { [function = self.function] run, attempt in
            if spec.contract.recordsSteps == false { run.host.node?.stopRecording() }
            return try await spec.channels.replying(to: run, using: tools.http) { try await function(run, attempt) }
        }
    }
}

extension AgentSpec {
    var contract: AgentContract {
        var contract = AgentContract(name: self.name)
        contract.description = self.description
        contract.namespace = self.namespace
        contract.labels = self.labels
        contract.version = self.version
        contract.inputSchema = self.inputSchema?.json ?? [:]
        contract.outputSchema = self.outputSchema?.json ?? ["type": "string"]
        contract.tools = self.tools.map(\.name)
        contract.cardSkills = self.cardSkills
        contract.mcp = self.mcp
        contract.recordsSteps = self.recordsSteps
        return contract
    }
}

extension AgentSpec: Boxable {}
