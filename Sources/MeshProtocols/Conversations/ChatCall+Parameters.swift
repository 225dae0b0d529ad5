internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshGateway

// Client-side tools and formats. Chat completions nest a definition below its type's name, and the others do not.
extension ChatCall {
    private static let toolsMax = 128

    mutating func readTools(_ parameters: inout Parameters) throws(MeshError) {
        var tools: [ClientRequest.Tool] = []
        for (index, entry) in (try parameters.take("tools", as: "a list", \.array) ?? []).enumerated() {
            let place = "tools[\(index)]"
            let tool = entry["function"] ?? entry
            let schema = tool["parameters"].flatMap { $0 == .null ? nil : $0 } ?? [:]
            if entry["type"] ?? "function" != "function" {
                parameters.passOver(place)
            } else if let name = tool["name"]?.string, Self.isToolName(name), schema.object != nil,
                index < Self.toolsMax, !tools.contains(where: { $0.name == name })
            {
                tools.append(
                    ClientRequest.Tool(
                        name: name, description: tool["description"]?.string ?? "", parameters: schema,
                        isStrict: tool["strict"] == true))
            } else {
                try parameters.refuse(
                    place,
                    "needs a unique name of up to 64 letters, digits, '_' and '-', and an object as its parameters; "
                        + "a request has at most \(Self.toolsMax) tools")
            }
        }
        if self.clientObstacle == nil {
            self.client.tools = tools
        } else if !tools.isEmpty {
            parameters.passOver("tools")
        }
    }

    private static func isToolName(_ name: String) -> Bool {
        1...64 ~= name.utf8.count && name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "_-".contains($0)) }
    }

    /// It chooses among the request's tools. The agent's own are its private matter.
    mutating func readToolChoice(_ parameters: inout Parameters) throws(MeshError) {
        self.client.allowsParallelCalls = try parameters.flag("parallel_tool_calls") ?? true
        if self.client.tools.isEmpty {
            if !self.client.allowsParallelCalls { parameters.passOver("parallel_tool_calls") }
            // It does not stop the agent's own tools.
            if parameters.body["tool_choice"] == "none" { return }
        }
        guard let choice = try parameters.take("tool_choice") else { return }
        func name(_ tool: JSONValue) -> String { (tool["function"] ?? tool)["name"]?.string ?? "" }
        let allowed = choice["allowed_tools"] ?? choice
        let (mode, names): (String?, [String]?) =
            switch choice["type"]?.string {
            case "function"?: ("required", [name(choice)])
            case "allowed_tools"?: (allowed["mode"]?.string, (allowed["tools"]?.array ?? []).map(name))
            default: (choice.string, nil)
            }
        let tools = self.client.tools.filter { names?.contains($0.name) ?? true }
        switch mode {
        case "none"?: self.client.tools = []
        case "auto"?: self.client.tools = tools
        case "required"? where !tools.isEmpty:
            self.client.tools = tools
            self.client.requiresCall = true
        case "required"?:
            try parameters.refuse(
                "tool_choice", self.clientObstacle.map { "requires a call, but \($0)" } ?? "needs a function of 'tools'"
            )
        default: try parameters.refuse("tool_choice", "must be none, auto, required, a function or allowed_tools")
        }
    }

    mutating func read(format: JSONValue?, named name: String, _ parameters: inout Parameters) throws(MeshError) {
        guard let format, format["type"] != "text" else { return }
        let schema =
            format["type"] == "json_object"
            ? ClientRequest.anyObject
            : format["type"] == "json_schema" ? (format["json_schema"] ?? format)["schema"] : nil
        guard let schema, schema.object != nil else {
            return try parameters.refuse(name, "must have the type text, json_object, or json_schema with a schema")
        }
        guard let obstacle = self.clientObstacle else {
            // A completion is not refused for it, so there the model still sees the schema.
            do { _ = try JSONSchema(schema) } catch { try parameters.refuse(name, "has an invalid schema: \(error)") }
            self.client.format = schema
            return
        }
        guard self.agent.outputSchema["type"] == "object" else {
            return try parameters.refuse(name, "cannot be applied: \(obstacle)")
        }
        // A function that returns an object keeps its own schema, which the caller's usually repeats.
        if schema != ClientRequest.anyObject { parameters.passOver(name) }
    }

    /// OpenAI's two names for the end user.
    mutating func readUser(_ parameters: inout Parameters) throws(MeshError) {
        for name in ["user", "safety_identifier"] {
            guard let text = try parameters.take(name)?.text, !text.isEmpty else { continue }
            let user = self.service.user(text)
            self.start.user = self.start.user ?? user
            if user == nil || user != self.start.user { parameters.passOver(name) }
        }
    }

    /// - Parameter own: the session that the protocol's own field names.
    mutating func readSession(of request: RoutedRequest, besides own: String? = nil, _ parameters: inout Parameters)
        throws
    {
        var names = JSONObject()
        for field in ["session", "session_id", "sessionId"] {
            names[field] = try parameters.take(field, as: "a name") {
                ($0.string ?? $0.integer?.description).flatMap { $0.isEmpty ? nil : JSONValue.string($0) }
            }
        }
        self.start.session = try request.session(in: .object(names), besides: own)
    }
}
