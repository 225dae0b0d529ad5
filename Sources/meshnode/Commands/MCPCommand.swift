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
        // A response may take as long as a run.
        try await self.withNode(silenceMax: nil) { try await MCPBridge(node: $0).run() }
    }
}
