internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshDaemon

struct MCPCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "mcp", abstract: "Serve the mesh's agents as MCP tools on standard input and output.",
        discussion: """
            An MCP client starts this command, which passes its messages on to a node. It ends when its input does. \
            With an API key it has only that key's rights, and uses the node's HTTP address.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    func run() async throws {
        var command = self
        if let url = try self.addressForKey() { command.client.node = url }
        // A response may take as long as a run.
        try await command.withNode(silenceMax: nil) { try await MCPBridge(node: $0).run() }
    }

    /// The local node's HTTP address, if there is a key and no other address. On the Unix socket every caller is an admin.
    private func addressForKey() throws -> String? {
        var environment = ProcessInfo.processInfo.environment
        let hasKey =
            environment.removeValue(forKey: "MESHNODE_API_KEY")?.isEmpty == false || self.client.tokenFile != nil
        guard hasKey, (self.client.node ?? environment["MESHNODE_NODE"] ?? "").isEmpty,
            case .socket(let socket) = try NodeAddress(
                node: "", data: self.namedDirectory, tokenFile: nil, environment: environment
            ).place
        else { return nil }
        let file = URL(filePath: socket).deletingLastPathComponent().appending(path: "addresses.json").path
        guard let bytes = try? FileIO.read(file, limit: 64 << 10),
            let url = (try? JSON.decode(JSONValue.self, from: bytes))?["http"]?.string
        else {
            throw CommandFailure(
                "a key needs the HTTP address of a node, and \(file) names none",
                hint: "start the node with --http, or give --node URL", status: .usage)
        }
        return url.replacing("//0.0.0.0:", with: "//127.0.0.1:").replacing("//[::]:", with: "//[::1]:")
    }
}
