internal import MeshAPI
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// An agent as an MCP tool. Arguments and structured results are objects, so other values are wrapped.
struct MCPTool: Sendable {
    let agent: AgentContract

    /// Nil for an agent that cannot be called or has opted out.
    init?(_ agent: AgentContract) {
        guard agent.invocable, agent.mcp != false else { return nil }
        self.agent = agent
    }

    /// A YAML agent without a schema takes any value, but a model should give it text.
    private var inputSchema: JSONValue {
        if self.agent.isAsyaActor { return ["type": "object", "additionalProperties": true] }
        guard self.agent.inputSchema == [:], self.agent.kind == "Agent" else { return self.agent.inputSchema }
        return ["type": "string", "description": "The question or task for the agent."]
    }

    private var wrapsInput: Bool { self.inputSchema["type"] != "object" }
    private var needsInput: Bool { self.inputSchema != [:] && !self.inputSchema.namesType("null") }

    private var argumentsSchema: JSONValue {
        self.wrapsInput ? Self.wrapping(self.inputSchema, as: "input", isRequired: self.needsInput) : self.inputSchema
    }

    /// The arguments that the schema marks with `x-mcp-header`, by their headers. One that is not given is null.
    func mirrored(_ arguments: JSONValue) -> [(header: String, value: JSONValue)] {
        func find(_ schema: JSONValue, _ value: JSONValue) -> [(header: String, value: JSONValue)] {
            let own = schema["x-mcp-header"]?.string.map { [(header: "Mcp-Param-" + $0, value: value)] } ?? []
            return own + (schema["properties"]?.object ?? [:]).flatMap { find($0.value, value[$0.key] ?? .null) }
        }
        return find(self.argumentsSchema, arguments)
    }

    /// Nil if the output is text, or is not described.
    private var outputSchema: JSONValue? {
        let schema = self.agent.outputSchema
        guard schema != [:], schema["type"] != "string" else { return nil }
        return schema["type"] == "object" ? schema : Self.wrapping(schema, as: "result", isRequired: true)
    }

    func json(named name: String) -> JSONValue {
        JSONValue(present: [
            "name": .string(name), "title": name == self.agent.name ? nil : .string(self.agent.name),
            "description": self.agent.description.isEmpty ? nil : .string(self.agent.description),
            "inputSchema": self.argumentsSchema, "outputSchema": self.outputSchema,
        ])
    }

    /// Nil if a wrapped input is missing.
    func input(from arguments: JSONValue) -> JSONValue? {
        self.wrapsInput ? arguments["input"] ?? (self.needsInput ? nil : .null) : arguments
    }

    /// The result for a run that has ended, with the images that its tools have returned.
    func result(of run: RunView, from service: AgentService, version: String) async throws -> JSONValue {
        guard run.status == .completed else {
            let cause = run.failure.map { "failed with \($0.code): \($0)" }
            return Self.failure(
                "run \(run.id) \(run.status == .failed ? cause ?? "failed" : "was canceled")", run: run.id)
        }
        let output = run.output ?? .null
        let wraps = self.outputSchema != nil && self.agent.outputSchema["type"] != "object"
        let images = try await service.files.toolFiles(of: run, origin: "", bytesMax: RunFile.bytesMax) {
            $0.mediaType.hasPrefix("image/")
        }
        let parts = OutputPart.parts(of: output)
        // Some clients give a model the structured result, and base64 is of no use to it.
        let isStructured = self.outputSchema != nil || parts.first?.value == output
        let structured: JSONValue? = wraps ? ["result": output] : output.object.map(JSONValue.object)
        let content = (parts + images.map(OutputPart.file)).enumerated().map { index, part in
            Self.content(part, uri: "meshnode://runs/\(run.id)/content/\(index)", version: version)
        }
        return JSONValue(present: [
            "content": .array(content), "structuredContent": isStructured ? structured : nil, "isError": false,
            "_meta": ["meshnode/run": .string(run.id)],
        ])
    }

    /// Audio came with 2025-03-26, and links with 2025-06-18.
    private static func content(_ part: OutputPart, uri: String, version: String) -> JSONValue {
        switch part {
        case .value(let value): return ["type": "text", "text": .string(value.text)]
        case .file(let file):
            let type = JSONValue.string(file.mediaType)
            let kind = String(file.mediaType.prefix { $0 != "/" })
            switch file.content {
            case .base64(let data) where kind == "image" || kind == "audio" && version >= "2025-03-26":
                return ["type": .string(kind), "data": .string(data), "mimeType": type]
            case .base64(let data):
                // A resource has no name, and clients take the end of its URI.
                let name = file.name.map { $0.isASCII && ($0.isLetter || $0.isNumber || ".-".contains($0)) ? $0 : "_" }
                let resource: JSONValue = ["uri": "\(uri)/\(String(name))", "mimeType": type, "blob": .string(data)]
                return ["type": "resource", "resource": resource]
            case .url(let url) where version >= "2025-06-18" && url.contains("://"):
                return ["type": "resource_link", "uri": .string(url), "name": .string(file.name), "mimeType": type]
            case .url(let url): return ["type": "text", "text": "\(file.name): \(url)"]
            }
        }
    }

    /// A result that tells the calling model what went wrong.
    static func failure(_ text: String, run: String? = nil) -> JSONValue {
        JSONValue(present: [
            "content": [["type": "text", "text": .string(text)]], "isError": true,
            "_meta": run.map { ["meshnode/run": .string($0)] },
        ])
    }

    /// References point at the root, so the definitions move there.
    private static func wrapping(_ schema: JSONValue, as name: String, isRequired: Bool) -> JSONValue {
        var inner = schema.object ?? [:]
        let definitions = inner.removeValue(forKey: "$defs")
        let older = inner.removeValue(forKey: "definitions")
        return JSONValue(present: [
            "type": "object", "properties": .object([name: .object(inner)]),
            "required": isRequired ? [.string(name)] : nil, "$defs": definitions, "definitions": older,
        ])
    }
}
