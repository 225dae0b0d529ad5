internal import MeshAPI
internal import MeshAgents
internal import MeshRuns

/// A tool that an OpenAI client executes. Engines know only functions, so a model gets every kind as one.
struct ClientTool: Equatable, Sendable {
    enum Kind: String, CaseIterable, Sendable {
        case function, custom, shell
        case search = "tool_search"
        case localShell = "local_shell"
        case patch = "apply_patch"

        /// The type of a call's item in the Responses API.
        var callType: String { self == .custom ? "custom_tool_call" : self.rawValue + "_call" }
        var outputType: String { self == .search ? "tool_search_output" : self.callType + "_output" }
        /// The other kinds have one tool each, whose name is the type.
        var isNamed: Bool { self == .function || self == .custom }
    }

    static let nameBytesMax = 64
    /// OpenAI's name for the namespace of the tools that have none.
    private static let defaultNamespace = "functions"
    private static let digestLength = 8

    let kind: Kind
    let name: String
    let namespace: String?

    /// - Parameter json: declares, chooses or calls the tool. Chat completions nest it below the name of its type.
    init(_ kind: Kind, in json: JSONValue, namespace: String? = nil) {
        self.kind = kind
        self.name = kind.isNamed ? (json[kind.rawValue] ?? json)["name"]?.string ?? "" : kind.rawValue
        self.namespace = namespace ?? json["namespace"]?.string
    }

    /// The name that the model knows. It depends on no other tool, so it is the same in every request.
    var functionName: String {
        guard let namespace = self.namespace, !namespace.isEmpty, namespace != Self.defaultNamespace else {
            return self.name
        }
        let joined = namespace + "__" + self.name
        guard !Self.isName(joined) else { return joined }
        let end = joined.filter { Self.isName(String($0)) }.suffix(Self.nameBytesMax - Self.digestLength - 1)
        return "\(end)_\(digest(namespace, self.name).prefix(Self.digestLength))"
    }

    static func isName(_ name: String) -> Bool { name.isIdentifier(bytesMax: self.nameBytesMax, punctuation: "_-") }

    /// What the model is offered. Nil if the declaration is malformed.
    func function(declaredAs declaration: JSONValue) -> ClientRequest.Tool? {
        let fields = declaration[self.kind.rawValue] ?? declaration
        var description = fields["description"]?.string ?? ""
        var parameters = fields.member("parameters") ?? [:]
        switch self.kind {
        case .function, .search: break
        case .custom:
            description = [description, Self.inputNote(for: fields["format"])].filter { !$0.isEmpty }
                .joined(separator: "\n\n")
            parameters = Self.customSchema
        case .shell: (description, parameters) = ("Runs shell commands, one after the other.", Self.shellSchema)
        case .localShell: (description, parameters) = ("Runs a program with its arguments.", Self.localShellSchema)
        case .patch: (description, parameters) = ("Creates, changes or deletes one file.", Self.patchSchema)
        }
        guard !self.name.isEmpty, Self.isName(self.functionName), parameters.object != nil else { return nil }
        // Only arguments that match the node's own schemas can become an item of their kind.
        let isStrict = fields["strict"] == true || ![.function, .search].contains(self.kind)
        return ClientRequest.Tool(
            name: self.functionName, description: description, parameters: parameters, isStrict: isStrict)
    }

    // MARK: Calls

    /// The function's call for a call that the client sends back.
    func call(_ id: String, in json: JSONValue) -> ToolCall {
        let fields = json[self.kind.rawValue] ?? json
        let arguments: String
        switch self.kind {
        case .function, .search: arguments = fields.member("arguments")?.text ?? "{}"
        case .custom: arguments = JSONValue(present: ["input": fields["input"] ?? ""]).json
        case .shell, .localShell, .patch:
            let members = (fields["action"] ?? fields["operation"])?.object ?? [:]
            arguments = JSONValue.object(members.filter { $0.value != .null }).json
        }
        return ToolCall(id: id, name: self.functionName, arguments: arguments)
    }

    /// The members of the call that the client gets for the model's call of the function, without any id.
    func members(of call: ToolCall) -> JSONObject {
        var arguments = (try? JSON.decode(JSONValue.self, from: call.arguments.utf8))?.object ?? [:]
        var members = JSONObject()
        if self.kind.isNamed {
            members["name"] = .string(self.name)
            members["namespace"] = self.namespace.map(JSONValue.string)
        }
        switch self.kind {
        case .function: members["arguments"] = .string(call.arguments)
        case .custom: members["input"] = .string(arguments["input"]?.text ?? "")
        case .search:
            members["arguments"] = .object(arguments)
            members["execution"] = "client"
        case .shell: members["action"] = .object(arguments)
        case .localShell:
            arguments["type"] = "exec"
            arguments["env"] = arguments["env"] ?? [:]
            members["action"] = .object(arguments)
        case .patch:
            if arguments["type"] != "delete_file" { arguments["diff"] = arguments["diff"] ?? "" }
            members["operation"] = .object(arguments)
        }
        return members
    }

    /// The call as chat completions write it.
    func completionCall(_ call: ToolCall) -> JSONObject {
        var json: JSONObject = ["id": .string(call.id), "type": .string(self.kind.rawValue)]
        json[self.kind.rawValue] = .object(self.members(of: call))
        return json
    }
}

// What a model needs in order to call the kinds that have no schema of their own.
extension ClientTool {
    private static let customSchema: JSONValue = [
        "type": "object", "required": ["input"],
        "properties": ["input": ["type": "string", "description": "The tool's whole input, as plain text."]],
    ]
    private static let shellSchema: JSONValue = [
        "type": "object", "required": ["commands"],
        "properties": [
            "commands": ["type": "array", "items": ["type": "string"]],
            "timeout_ms": ["type": "integer"],
            "max_output_length": ["type": "integer"],
        ],
    ]
    private static let localShellSchema: JSONValue = [
        "type": "object", "required": ["command"],
        "properties": [
            "command": ["type": "array", "items": ["type": "string"]],
            "env": ["type": "object", "additionalProperties": ["type": "string"]],
            "timeout_ms": ["type": "integer"],
            "working_directory": ["type": "string"],
        ],
    ]
    private static let diffNote = """
        For create_file, every line of the file with '+' before it. For update_file, hunks that begin with a line '@@', \
        and whose lines begin with ' ' (unchanged), '-' (removed) or '+' (added).
        """
    private static let patchSchema: JSONValue = [
        "type": "object", "required": ["type", "path"],
        "properties": [
            "type": ["type": "string", "enum": ["create_file", "update_file", "delete_file"]],
            "path": ["type": "string"],
            "diff": ["type": "string", "description": .string(Self.diffNote)],
        ],
    ]

    private static func inputNote(for format: JSONValue?) -> String {
        let note = "Call this tool with one argument, `input`, whose value is the text that the tool takes."
        guard let grammar = format?["grammar"] ?? format, let definition = grammar["definition"]?.string else {
            return note
        }
        return "\(note) That text must match this \(grammar["syntax"]?.string ?? "formal") grammar:\n\(definition)"
    }
}
