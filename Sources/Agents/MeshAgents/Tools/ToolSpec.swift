internal import MeshAPI
public import MeshDocuments
public import MeshRuns
internal import MeshSandbox

/// One element of an agent's `spec.tools`.
public struct ToolSpec: Sendable {
    public enum Action: Sendable {
        /// A child run. The template gets the arguments as `data`, and renders the child's context as JSON.
        case agent(name: String, contextTransform: Template?)
        /// A child run of a worker's function. With `wrapsInput` its input is the argument `input`.
        case function(String, wrapsInput: Bool)
        /// An entry has its first method, and `expanded` gives all.
        case actorMethod(ActorTool)
        case external(any ExternalTool)
        case builtin(Builtin)
        case sandboxed(SandboxTool)
        /// The entry `workspace` has the first, and `expanded` gives all.
        case file(FileTool)
        /// Loads one of the toolbox's skills.
        case skill
        /// The call is only recorded, with its arguments, for the caller to act on.
        case client
        /// `Toolbox.listed` replaces it by the server's tools.
        case mcp(MCPServer)
        case remote(RemoteAgent)
    }

    public var name: String
    public var description: String
    public var parameters: JSONSchema
    public var timeout: Duration
    var isTimeoutDefault: Bool
    /// The tool is never executed twice for one call, not even after a crash.
    public var once: Bool
    /// The provider keeps the model's arguments to `parameters`.
    var isStrict = false
    /// A person approves each call, within `approvalTimeout` if there is one.
    public var requiresApproval: Bool
    /// Limits that to the calls for whose arguments it holds, or fails.
    var approvalCondition: ApprovalCondition?
    /// The child of an agent tool works on this run's files.
    var sharesWorkspace = false
    public var approvalTimeout: Duration?
    public var approvers: Approvers?
    public var action: Action
    /// Where an agent tool names its agent. Nil for other tools, and in a compiled definition.
    public var place: Document.Place?
    /// The name in `spec.tools`. The tools of an MCP server share it, and with it their rate limit.
    var entry: String
    var rateLimit: RateLimit?
    /// Whether the definition gives `parameters`.
    var hasParameters: Bool
    /// What the model sees, if that differs from `parameters`.
    var shownParameters: JSONValue?

    /// A built-in without a `config`. Nil if there is none with this name, or if it needs one, or an agent's files.
    static func builtin(named name: String) -> ToolSpec? {
        guard name != SandboxTool.builtinName, name != FileTool.builtinName else { return nil }
        return try? Document(["name": .string(name), "type": "builtin"]).decode(ToolSpec.self)
    }

    var usesWorkspace: Bool { if case .file = self.action { true } else { self.isSandboxed || self.sharesWorkspace } }

    /// The tools that this entry of `spec.tools` stands for.
    var expanded: [ToolSpec] {
        if case .actorMethod(let target) = self.action {
            return target.expanded.map { method in
                var tool = self
                (tool.name, tool.action) = (method.name, .actorMethod(method))
                return tool
            }
        }
        guard case .file = self.action else { return [self] }
        return FileTool.allCases.map { kind in
            var tool = self
            tool.name = kind.rawValue
            tool.description = kind.description
            tool.action = .file(kind)
            tool.parameters = (try? JSONSchema(kind.parameters)) ?? self.parameters
            return tool
        }
    }

    func check(_ arguments: JSONValue) throws(AgentError) {
        let violations = self.parameters.violations(in: arguments)
        guard violations.isEmpty else {
            throw AgentError(
                .invalidArguments,
                "the arguments of \(self.name) are invalid: \(violations.prefix(8).joined(separator: "; "))")
        }
    }
}

extension ToolSpec: Decodable {
    private static let types: [String: @Sendable (FieldReader) throws -> Action] = [
        "a2a": { .remote(try RemoteAgent($0)) },
        "actor": { .actorMethod(try ActorTool($0)) },
        "agent": { try AgentTool.action($0) },
        "builtin": {
            switch try $0.required($0.has("builtin") ? "builtin" : "name", as: String.self) {
            case SandboxTool.builtinName:
                let config = try $0.section("config")
                let variables = try SandboxVariables(in: config).values
                return .sandboxed(SandboxTool(sandbox: try Sandbox(limits: config), program: nil, variables: variables))
            case FileTool.builtinName:
                for key in ["description", "parameters"] where try $0.has(key) {
                    throw $0.error(key, "cannot be set, because workspace stands for four tools", hint: "remove it")
                }
                return .file(.read)
            default: return .builtin(try Builtin($0))
            }
        },
        "client": { _ in .client },
        "exec": {
            let tool = try ExecTool($0)
            guard let sandbox = try Sandbox(ofTool: $0, exec: tool.exec) else { return .external(tool) }
            return .sandboxed(SandboxTool(sandbox: sandbox, program: tool.program))
        },
        "function": { .function(try $0.agentName($0.has("function") ? "function" : "name"), wrapsInput: false) },
        "mcp_http": { .mcp(try MCPServer($0, type: "mcp_http")) },
        "mcp_sse": { .mcp(try MCPServer($0, type: "mcp_sse")) },
        "mcp_stdio": { .mcp(try MCPServer($0, type: "mcp_stdio")) },
        "rag": { .builtin(try Builtin(.ragQuery, config: $0)) },
        "webhook": {
            // Astromesh's reference shows one without.
            guard try $0.has("url") else { throw $0.unsupported("url", "is missing", hint: "say where the call goes") }
            return .external(try WebhookTool($0))
        },
    ]
    private static let unsupportedTypes = ["internal", "integration", "api", "mcp"]

    public init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        // The tools of an actor may have only the names of its methods.
        let isUnnamed = try !fields.has("name") && (try? fields.optional("type", as: String.self)) == "actor"
        self.name = try isUnnamed ? ActorTool.methods(in: fields)[0] : fields.required("name")
        guard self.name.isIdentifier(bytesMax: 64, punctuation: "_-") else {
            throw fields.error("name", "is not a valid tool name", hint: "use up to 64 letters, digits, '_' and '-'")
        }
        let type = try fields.requiredChoice(
            "type", among: Self.types.keys.sorted(), unsupported: Self.unsupportedTypes)
        guard let read = Self.types[type] else { preconditionFailure("an unlisted tool type") }
        self.entry = self.name
        self.rateLimit = try fields.section("rate_limit").map { try RateLimit($0) }
        self.hasParameters = try fields.has("parameters")
        self.approvers = try fields.approvers()
        // A remote agent's approvers are the people who answer its questions.
        let impliesApproval = self.approvers != nil && type != "a2a"
        let flag = try? fields.optional("requires_approval", as: Bool.self)
        if flag == nil { self.approvalCondition = try fields.optional("requires_approval") }
        self.requiresApproval = flag ?? (impliesApproval || self.approvalCondition != nil)
        if type == "agent" { self.sharesWorkspace = try fields.optional("workspace") ?? false }
        if impliesApproval, !self.requiresApproval {
            throw fields.error(
                "requires_approval", "is false, so nobody is asked",
                hint: "remove approvers, exclude_owner and end_user")
        }
        self.approvalTimeout = try fields.duration("approval_timeout", in: .milliseconds(1) ... .seconds(365 * 86400))
        self.action = try read(fields)
        // A child run has its own limits, and so has a model.
        let callsModel = if case .builtin(let builtin) = self.action { builtin.kind.need != nil } else { false }
        self.isTimeoutDefault = try !fields.has("timeout")
        self.timeout =
            try fields.duration("timeout", in: .milliseconds(1) ... .seconds(86400))
            ?? .seconds(callsModel || type == "agent" ? 86400 : type == "a2a" ? 600 : 30)
        self.once = try fields.optional("once") ?? false
        self.isStrict = try fields.newer("strict") { try fields.optional("strict") } ?? false

        var (description, parameters): (String, JSONValue) = ("", ["type": "object", "properties": [:]])
        if case .agent(let agent, _) = self.action {
            description = "Asks the agent \(agent)."
            parameters = AgentTool.parameters
            self.place = fields.place(of: "agent")
        }
        if case .remote = self.action {
            description = "Asks the remote agent \(self.name)."
            parameters = AgentTool.parameters
        }
        if case .builtin(let builtin) = self.action {
            description = builtin.kind.description
            parameters = builtin.kind.parameters
        }
        if case .sandboxed(let tool) = self.action, tool.program == nil {
            description = tool.description
            parameters = SandboxTool.parameters
        }
        self.description = try fields.optional("description") ?? description
        self.parameters =
            try fields.optional("parameters", as: JSONSchema.Shorthand.self)?.schema ?? JSONSchema(parameters)
        guard self.parameters.json.object != nil, self.parameters.json["type"] ?? "object" == "object" else {
            throw fields.error("parameters", "must describe an object", hint: "models pass arguments by name")
        }
        if self.hasParameters { self.shownParameters = ShownSchema.of(self.parameters.json) }
        let schemas = self.expanded.map(\.parameters.json)
        let names = Set(schemas.flatMap { $0["properties"]?.object?.keys ?? [] }).sorted()
        if !names.isEmpty, let unknown = self.approvalCondition?.unknownNames(beside: schemas).first {
            throw fields.error(
                "requires_approval", "names '\(unknown.prefix(64))', which is no argument of the tool",
                hint: "write true, or an expression with: \(names.joined(separator: ", "))")
        }
    }
}
