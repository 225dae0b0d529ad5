internal import MeshCore
internal import MeshEngine
internal import MeshJournal
internal import MeshRuns

// Desktop clients and model providers take only tool names of up to 64 letters, digits, `_` and `-`.
extension MCPTool {
    private static let nameBytesMax = 64

    /// The caller's tools, under the names that are listed.
    static func all(of service: AgentService) -> [(name: String, tool: MCPTool)] {
        let tools = service.agents().compactMap { MCPTool($0) }
        let counts = Dictionary(tools.map { ($0.plainName, 1) }, uniquingKeysWith: +)
        return tools.map { tool in
            let plain = tool.plainName
            return (plain == tool.agent.name || counts[plain] == 1 ? plain : tool.uniqueName, tool)
        }
    }

    /// Takes the listed name, the agent's own, and the one that was listed while another agent had the same plain name.
    init(named name: String, of service: AgentService) throws {
        var found: MCPTool?
        do { found = MCPTool(try service.agent(name)) } catch let error as MeshError where error.code == .notFound {}
        guard let tool = found ?? Self.all(of: service).first(where: { $0 == name || $1.uniqueName == name })?.tool
        else { throw RPCError(.invalidParams, "there is no tool '\(name.prefix(64))'; tools/list has their names") }
        self = tool
    }

    private var plainName: String {
        String(
            self.agent.name.prefix(Self.nameBytesMax).map {
                $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") ? $0 : "_"
            })
    }

    private var uniqueName: String {
        "\(self.plainName.prefix(Self.nameBytesMax - 9))_\(digest(self.agent.name).prefix(8))"
    }
}
