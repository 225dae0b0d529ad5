public import MeshAPI
package import MeshAstromesh
internal import MeshCore
public import MeshDocuments
internal import MeshEngine
public import MeshJournal
public import MeshPlacement
public import MeshRuns

/// A definition of `kind: Flow`, or Astromesh's `kind: Workflow`.
public struct FlowSpec: Sendable, Decodable {
    package enum Body: Sendable {
        case flow(Flow)
        case workflow(Workflow)
    }

    public static let kind = Flow.definitionKind
    public static let workflowKind = "Workflow"

    public var contract: AgentContract
    package var body: Body
    var channels: [Channel] = []
    var inputSchema: JSONSchema?
    var outputSchema: JSONSchema?
    package var timeout: Duration?
    var concurrencyMax: Int?
    var holdsSlot = false
    var flowControl: FlowControl?
    var retention = Retention()
    var undoesOnFailure = false

    /// Nil for a workflow.
    public var flow: Flow? { if case .flow(let flow) = self.body { flow } else { nil } }

    /// The names of the agents and flows that it calls, sorted.
    public var callees: [String] {
        switch self.body {
        case .flow(let flow): flow.callees
        case .workflow(let workflow): workflow.callees
        }
    }

    var toolWarnings: [String] {
        switch self.body {
        case .flow(let flow): flow.toolWarnings
        case .workflow(let workflow): workflow.toolWarnings
        }
    }

    public init(from decoder: any Decoder) throws {
        let top = try FieldReader(decoder)
        _ = try top.requiredChoice("apiVersion", among: ["meshnode/v1", "astromesh/v1"])
        let metadata = try top.requiredSection("metadata")
        self.contract = AgentContract(name: try metadata.agentName("name"))
        self.contract.kind = try top.requiredChoice("kind", among: [Self.kind, Self.workflowKind])
        self.contract.namespace = try metadata.optional("namespace")
        self.contract.labels = try metadata.optional("labels") ?? [:]
        self.contract.version = try metadata.optional("version")
        let summary = try metadata.optional("description", as: String.self)

        let spec = try top.requiredSection("spec")
        self.contract.description = try spec.optional("description") ?? summary ?? ""
        self.timeout = try spec.duration("timeout_seconds", in: .milliseconds(1) ... .seconds(365 * 86_400))
        if self.contract.kind == Self.workflowKind {
            self.body = .workflow(try Workflow(spec))
            self.timeout = self.timeout ?? .seconds(300)
        } else if ActorFlow.isUsed(in: try spec.required("flow")) {
            self.body = .flow(try spec.required("flow", as: ActorFlow.self).node)
        } else {
            self.body = .flow(try spec.required("flow"))
        }
        self.inputSchema = try spec.optional("input_schema", as: JSONSchema.Shorthand.self)?.schema
        self.outputSchema = try spec.optional("output_schema", as: JSONSchema.Shorthand.self)?.schema
        self.contract.inputSchema = self.inputSchema?.json ?? [:]
        self.contract.outputSchema = self.outputSchema?.json ?? [:]
        self.concurrencyMax = try spec.integer("max_concurrency", in: 1...4_096)
        self.holdsSlot = try spec.optional("hold_slot") ?? false
        self.flowControl = try FlowControl(spec)
        self.retention = try Retention(spec)
        self.undoesOnFailure = try spec.optional("undo_on_failure") ?? false
        self.channels = try spec.optional("channels") ?? []
        try self.channels.refuseBases(in: spec)
        self.contract.mcp = try spec.optional("mcp")
        self.contract.recordsSteps = try spec.optional("record_steps")
        // `definition` reads these into the placement.
        for key in ["requires", "prefers"] { _ = try spec.has(key) }
    }

    /// Reads what `definition` has compiled. Runs store these bytes, so every later version must accept them.
    public init(compiled: [UInt8]) throws(AgentError) {
        do { self = try Document(JSON.decode(JSONValue.self, from: compiled)).decode(FlowSpec.self) } catch {
            throw AgentError(
                .invalidDefinition, "this node cannot read the flow's definition: \(error)",
                hint: "upgrade the node if a newer version applied the definition, or apply it again")
        }
    }

    /// Nil for a definition of another kind.
    public init?(_ definition: ActorDefinition) {
        guard case .named(let kind, let compiled) = definition.handler, [Self.kind, Self.workflowKind].contains(kind),
            let spec = try? FlowSpec(compiled: compiled)
        else { return nil }
        self = spec
    }

    /// A `DefinitionReader.KindReader`.
    public static func definition(_ part: DocumentParser.Part) throws(DocumentError) -> ActorDefinition {
        let (spec, json) = try part.document.compile(FlowSpec.self)
        return try ActorDefinition(agent: spec.contract.name, kind: spec.contract.kind, compiled: json, from: part)
    }
}

extension Agent {
    package init(_ spec: FlowSpec, callTool: @escaping FlowInterpreter.ToolCaller = { try await $2.call($0, $1) }) {
        self.init(
            spec.contract, inputSchema: spec.inputSchema, timeout: spec.timeout, concurrencyMax: spec.concurrencyMax,
            holdsSlot: spec.holdsSlot
        ) { run in
            run.remember(ChatMessage(.user, run.input.text))
            let output =
                switch spec.body {
                case .flow(let flow): try await FlowInterpreter(callTool: callTool).run(flow, run.input, in: run)
                case .workflow(let workflow): try await workflow.output(in: run, callTool: callTool)
                }
            if let violations = spec.outputSchema?.violations(in: output), !violations.isEmpty {
                throw AgentError(
                    .invalidOutput,
                    "the flow's output does not match output_schema: \(violations.prefix(8).joined(separator: "; "))")
            }
            run.remember(ChatMessage(.assistant, output.text))
            return output
        }
        self.undoesOnFailure = spec.undoesOnFailure
        self.flowControl = spec.flowControl
        self.callees = spec.callees
        self.hasFlow = true
        self.retention = spec.retention
    }
}

extension ActorDefinition {
    init(agent name: String, kind: String, compiled: JSONValue, from part: DocumentParser.Part) throws(DocumentError) {
        let key = AgentCatalog.key(of: name)
        guard let path = try? PathPattern("/meshnode/" + key) else { preconditionFailure("not a name: \(name)") }
        self.init(
            name: key, path: path, handler: .named(kind: kind, spec: JSON.encode(compiled)),
            placement: try part.placement(), source: part.text)
    }
}
