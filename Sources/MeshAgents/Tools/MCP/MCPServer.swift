internal import MeshAPI
internal import MeshCore
internal import MeshDocuments
internal import MeshModels

/// The fields of a tool of type `mcp_stdio`, `mcp_http` or `mcp_sse`. It stands for all tools of the server.
public struct MCPServer: Sendable {
    enum Transport: Sendable {
        case stdio(ActorDefinition.Exec)
        case http(ToolEndpoint)
        case sse(ToolEndpoint)
    }

    private static let pagesMax = 64

    let transport: Transport
    /// Servers with the same identity share a connection.
    let identity: String
    /// How messages name the server.
    let subject: String
    /// The tools that the agent gets; nil for all.
    private let selected: [String]?

    init(_ fields: FieldReader, type: String) throws {
        if type == "mcp_stdio" {
            let exec = try ExecTool(fields).exec
            self.transport = .stdio(exec)
            let variables = exec.environment.flatMap { [$0.key, $0.value] }
            self.identity = JSONValue(encoding: [exec.command, variables, [exec.directory ?? ""]]).json
        } else {
            let endpoint = try ToolEndpoint(fields)
            self.transport = type == "mcp_sse" ? .sse(endpoint) : .http(endpoint)
            self.identity = type + endpoint.identity
        }
        self.subject = "the MCP server '\(try fields.required("name", as: String.self))'"
        self.selected = try fields.optional("tools")
    }

    func tools(timeout: Duration, using environment: ToolEnvironment) async throws -> [ListedTool] {
        var (tools, parameters): ([ListedTool], JSONValue) = ([], [:])
        for _ in 0..<Self.pagesMax {
            let page = try await environment.servers.request("tools/list", parameters, of: self, timeout: timeout)
            tools += (page["tools"]?.array ?? []).compactMap { tool in
                guard let name = tool["name"]?.string, self.selected?.contains(name) ?? true else { return nil }
                return ListedTool(
                    name: name, description: tool["description"]?.string ?? "",
                    parameters: tool["inputSchema"] ?? ["type": "object"])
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

    func call(
        _ arguments: JSONValue, idempotencyKey: String, timeout: Duration, using environment: ToolEnvironment
    ) async throws -> String {
        var meta: [String: JSONValue] = ["meshnode/idempotencyKey": .string(idempotencyKey)]
        meta["traceparent"] = StepActivity.current?.traceparent.map(JSONValue.string)
        let parameters: JSONValue = ["name": .string(self.name), "arguments": arguments, "_meta": .object(meta)]
        let result = try await environment.servers.request("tools/call", parameters, of: self.server, timeout: timeout)
        let parts = (result["content"]?.array ?? []).map { part -> String in
            (part["text"] ?? part["resource"]?["text"] ?? part["uri"])?.string
                ?? StepFindings.current?.add(mcpContent: part)
                ?? "[\(part["type"]?.text ?? "unknown") content is left out]"
        }
        let text = parts.isEmpty ? result["structuredContent"]?.json ?? "" : parts.joined(separator: "\n")
        guard result["isError"] != true else {
            throw AgentError(.toolFailed, "\(self.name) failed: \(excerpt(of: text.utf8, hiding: nil))")
        }
        return ToolLimits.text(of: Array(text.utf8))
    }
}
