internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshDocuments
internal import MeshEngine
internal import MeshGateway
internal import MeshJournal

// Client-side tools and formats. Chat completions nest a definition below its type's name, and the others do not.
extension ChatCall {
    /// - Parameters:
    ///   - empty: says which tools the protocol takes.
    ///   - added: the tools that the conversation adds to the request's.
    mutating func readTools(
        _ parameters: inout Parameters, into empty: ClientTools = ClientTools(of: [.function]),
        adding added: [ClientTools.List] = []
    ) throws(MeshError) {
        let declared = try parameters.take("tools", as: "a list", \.array) ?? []
        self.tools = empty
        for list in [ClientTools.List(entries: declared, place: "tools")] + added {
            try self.tools.read(list, &parameters)
        }
        if self.clientObstacle == nil {
            self.client.tools = self.tools.functions
        } else if !self.tools.functions.isEmpty {
            parameters.passOver("tools")
        }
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
        let allowed = choice["allowed_tools"] ?? choice
        var mode = choice.string
        var names: Set<String>?
        if choice["type"] == "allowed_tools" {
            mode = allowed["mode"]?.string
            names = Set((allowed["tools"]?.array ?? []).flatMap(self.tools.functionNames))
        } else if ClientTool.Kind(rawValue: choice["type"]?.string ?? "") != nil {
            mode = "required"
            names = Set(self.tools.functionNames(chosenBy: choice))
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

    /// The limit on the answer's tokens, under any of these names. Only a `kind: Agent` has a model to give it to.
    mutating func readTokenLimit(named names: [String], _ parameters: inout Parameters) throws(MeshError) {
        for name in names {
            let limit = try parameters.take(name, as: "a whole number above 0") { json -> Int? in
                json.integer.flatMap { $0 > 0 ? min($0, Int(Int32.max)) : nil }
            }
            guard let limit else { continue }
            if let obstacle = self.clientObstacle {
                throw MeshError(
                    .invalidArgument, "'\(name)' cannot be applied: \(obstacle)",
                    hint: "leave it out, and set max_tokens where \(self.agent.name) calls its models")
            }
            self.client.tokensMax = min(limit, self.client.tokensMax ?? limit)
        }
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
