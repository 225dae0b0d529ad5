internal import ArgumentParser

struct MCPCommand: FolderCommand {
    static let configuration = CommandConfiguration(
        commandName: "mcp", abstract: "Serve the mesh's agents as MCP tools on standard input and output.",
        discussion: """
            An MCP client starts this command, which passes its messages on to a node. It ends when its input does.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions

    func run() async throws {
        try await NodeClient.with(self.addresses()[0], connectionsMax: 2 * MCPBridge.requestsMax) {
            try await MCPBridge(node: $0).run()
        }
    }
}
