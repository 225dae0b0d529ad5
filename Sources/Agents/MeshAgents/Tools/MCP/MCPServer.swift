internal import MeshAPI
internal import MeshDocuments
internal import MeshKnowledge
internal import MeshModels
internal import MeshRuns
internal import MeshSandbox

/// The fields of a tool of type `mcp_stdio`, `mcp_http` or `mcp_sse`. It stands for all tools of the server.
public struct MCPServer: Sendable {
    enum Transport: Sendable {
        case stdio(ToolProgram)
        case http(ToolEndpoint)
        case sse(ToolEndpoint)
    }

    private static let pagesMax = 64

    let transport: Transport
    let oauth: OAuthClient?
    /// Servers with the same identity share a connection.
    private(set) var identity: String
    private(set) var sandbox: Sandbox?
    /// How messages name the server.
    let subject: String
    /// The tools that the agent gets; nil for all.
    let selected: [String]?

    init(_ fields: FieldReader, type: String) throws {
        // Astromesh's schema requires only a tool's name and type.
        let place = type == "mcp_stdio" ? "command" : "url"
        if fields.isLenient, try !fields.has(place) {
            throw fields.unsupported(place, "is missing", hint: "say where the server is")
        }
        if type == "mcp_stdio" {
            let program = try ToolProgram(fields)
            self.transport = .stdio(program)
            self.oauth = nil
            self.identity = program.identity
            self.sandbox = try Sandbox(ofTool: fields, exec: program.exec)
            guard self.sandbox?.scratch == nil else {
                throw fields.error("sandbox", "cannot have scratch, since a server has no workspace", hint: "remove it")
            }
            guard self.sandbox?.image == nil, self.sandbox?.usesOverlay != true else {
                throw fields.error(
                    "sandbox", "cannot have image or overlay, since these belong to a run, and runs share a server",
                    hint: "remove it, or use an exec tool")
            }
            guard self.sandbox?.network == nil else {
                throw fields.error(
                    "sandbox", "cannot have network, since runs share a server and none could record its writes",
                    hint: "use an exec tool, or run the server without a sandbox")
            }
        } else {
            let endpoint = try ToolEndpoint(fields)
            self.transport = type == "mcp_sse" ? .sse(endpoint) : .http(endpoint)
            self.oauth = try fields.has("oauth") ? OAuthClient(fields, for: endpoint.url) : nil
            guard self.oauth == nil || endpoint.keySource == nil else {
                throw fields.error("oauth", "cannot be combined with a key", hint: "keep one of them")
            }
            self.identity = type + endpoint.identity + JSONValue(encoding: self.oauth?.identity ?? []).json
        }
        self.subject = "the MCP server '\(try fields.required("name", as: String.self))'"
        self.selected = try fields.optional("tools")
    }

    /// A sandbox is shared only by the runs of one agent, so no other agent finds what they have left in it.
    func confined(to agent: String) -> MCPServer {
        guard let sandbox = self.sandbox else { return self }
        var server = self
        server.identity +=
            JSONValue(encoding: [agent, "\(sandbox.memory)", "\(sandbox.processes)"] + sandbox.read).json
        if sandbox.sharesMemory { server.identity += " shared_memory" }
        return server
    }

    func tools(timeout: Duration, using environment: ToolEnvironment) async throws -> [ListedTool] {
        var (tools, parameters): ([ListedTool], JSONValue) = ([], [:])
        for _ in 0..<Self.pagesMax {
            let page = try await environment.servers.request("tools/list", parameters, of: self, timeout: timeout)
            tools += (page["tools"]?.array ?? []).compactMap { tool in
                guard let name = tool["name"]?.string, !name.isEmpty, self.selected?.contains(name) ?? true else {
                    return nil
                }
                // Only results of 2026-07-28 have a type, and only that revision has these headers.
                if case .http = self.transport, page["resultType"] != nil,
                    MCPHeaders(of: tool["inputSchema"] ?? [:]) == nil
                {
                    StepActivity.current?.warn(
                        "\(self.subject) has an invalid x-mcp-header in its tool '\(name.prefix(64))', which is left out"
                    )
                    return nil
                }
                // A step could not record a schema that is nested too deeply.
                let schema = tool["inputSchema"].map {
                    $0.depth < AgentLimits.valueDepthMax - 2 ? $0 : ShownSchema.of($0)
                }
                return ListedTool(
                    name: name, description: tool["description"]?.string ?? "", parameters: schema ?? ["type": "object"]
                )
            }
            guard let cursor = page["nextCursor"]?.string else { break }
            parameters = ["cursor": .string(cursor)]
        }
        if let missing = self.selected?.first(where: { name in !tools.contains { $0.name == name } }) {
            throw AgentError(.unknownTool, "\(self.subject) has no tool '\(missing)'", hint: "correct its 'tools'")
        }
        guard tools.count <= AgentSpec.toolsMax else {
            throw AgentError(
                .tooLarge, "\(self.subject) has \(tools.count) tools; the limit is \(AgentSpec.toolsMax)",
                hint: "select some with 'tools'")
        }
        return tools
    }
}

/// One tool of an MCP server.
struct MCPTool: ExternalTool {
    let server: MCPServer
    let name: String
    /// The server's names of the parameters that the model knows by other names.
    var originals: [String: String] = [:]
    var headers: MCPHeaders?

    func call(
        _ arguments: JSONValue, idempotencyKey: String, timeout: Duration, using environment: ToolEnvironment
    ) async throws -> String {
        if case .stdio(let program) = self.server.transport, self.server.sandbox == nil {
            try await program.checkKeepsSecrets(arguments)
        }
        var meta: [String: JSONValue] = ["meshnode/idempotencyKey": .string(idempotencyKey)]
        meta["traceparent"] = StepActivity.current?.traceparent.map(JSONValue.string)
        var arguments = arguments.object ?? [:]
        for (shown, original) in self.originals {
            arguments[original] = arguments.removeValue(forKey: shown) ?? arguments[original]
        }
        let parameters: JSONValue = [
            "name": .string(self.name), "arguments": .object(arguments), "_meta": .object(meta),
        ]
        let result = try await MCPHeaders.$current.withValue(self.headers ?? .current) {
            try await environment.servers.request("tools/call", parameters, of: self.server, timeout: timeout)
        }
        let parts = (result["content"]?.array ?? []).map { part -> String in
            (part["text"] ?? part["resource"]?["text"] ?? part["uri"])?.string
                ?? StepFindings.current?.add(mcpContent: part)
                ?? "[\(part["type"]?.text ?? "unknown") content is left out]"
        }
        let text = (parts + Self.data(in: result, missingFrom: parts)).joined(separator: "\n")
        guard result["isError"] != true else {
            throw AgentError(.toolFailed, "\(self.name) failed: \(ToolLimits.text(of: Array(text.utf8)))")
        }
        return ToolLimits.text(of: Array(text.utf8))
    }

    /// The result's `structuredContent` as JSON, unless the texts repeat it. They may be only a summary.
    private static func data(in result: JSONValue, missingFrom texts: [String]) -> [String] {
        guard let data = result["structuredContent"], data != .null else { return [] }
        func spells(_ text: String, _ value: JSONValue) -> Bool {
            value.string == text || (try? JSON.decode(JSONValue.self, from: text.utf8)) == value
        }
        // The official SDK wraps a value that is no object in `result`, and gives each element of a list its own text.
        let value = (data.object?.count == 1 ? data["result"] : nil) ?? data
        let isList =
            !texts.isEmpty && value.array?.count == texts.count && zip(texts, value.array ?? []).allSatisfy(spells)
        return isList || texts.contains { spells($0, data) || spells($0, value) } ? [] : [data.json]
    }
}
