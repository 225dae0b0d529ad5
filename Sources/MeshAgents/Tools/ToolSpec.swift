internal import MeshAPI
public import MeshDocuments

/// One element of an agent's `spec.tools`.
public struct ToolSpec: Sendable {
    public enum Action: Sendable {
        /// A child run. The template gets the arguments as `data`, and renders the child's context as JSON.
        case agent(name: String, contextTransform: Template?)
        case external(any ExternalTool)
    }

    public var name: String
    public var description: String
    public var parameters: JSONSchema
    public var timeout: Duration
    /// The tool is never executed twice for one call, not even after a crash.
    public var once: Bool
    /// A person approves each call, within `approvalTimeout` if there is one.
    public var requiresApproval: Bool
    public var approvalTimeout: Duration?
    public var action: Action
    /// Where an agent tool names its agent. Nil for other tools, and in a compiled definition.
    public var place: Document.Place?
}

extension ToolSpec: Decodable {
    private static let types: [String: @Sendable (FieldReader) throws -> Action] = [
        "agent": { try AgentTool.action($0) },
        "exec": { .external(try ExecTool($0)) },
        "webhook": { .external(try WebhookTool($0)) },
    ]
    private static let unsupportedTypes = [
        "internal", "builtin", "client", "rag", "integration", "api", "mcp", "mcp_stdio", "mcp_sse", "mcp_http",
    ]

    public init(from decoder: any Decoder) throws {
        let fields = try FieldReader(decoder)
        self.name = try fields.required("name")
        guard self.name.isIdentifier(bytesMax: 64, punctuation: "_-") else {
            throw fields.error("name", "is not a valid tool name", hint: "use up to 64 letters, digits, '_' and '-'")
        }
        let type = try fields.requiredChoice(
            "type", among: Self.types.keys.sorted(), unsupported: Self.unsupportedTypes)
        guard let read = Self.types[type] else { preconditionFailure("an unlisted tool type") }
        try fields.refuseUnsupported("rate_limit")
        self.requiresApproval = try fields.optional("requires_approval") ?? false
        self.approvalTimeout = try fields.duration("approval_timeout", in: .milliseconds(1) ... .seconds(365 * 86400))
        self.action = try read(fields)
        // A child run has its own limits.
        self.timeout =
            try fields.duration("timeout", in: .milliseconds(1) ... .seconds(86400))
            ?? .seconds(type == "agent" ? 86400 : 30)
        self.once = try fields.optional("once") ?? false

        var (description, parameters): (String, JSONValue) = ("", ["type": "object", "properties": [:]])
        if case .agent(let agent, _) = self.action {
            (description, parameters) = ("Asks the agent \(agent).", AgentTool.parameters)
            self.place = fields.place(of: "agent")
        }
        self.description = try fields.optional("description") ?? description
        self.parameters =
            try fields.optional("parameters", as: JSONSchema.Shorthand.self)?.schema ?? JSONSchema(parameters)
        guard self.parameters.json.object != nil, self.parameters.json["type"] ?? "object" == "object" else {
            throw fields.error("parameters", "must describe an object", hint: "models pass arguments by name")
        }
    }
}
