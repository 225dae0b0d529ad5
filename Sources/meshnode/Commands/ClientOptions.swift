internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient

/// Which node a command talks to; for every command but `start`.
struct ClientOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            HTTP address of a node; default the socket in the data directory. 'send' and 'call' accept a \
            comma-separated list and try each node.
            """,
            valueName: "URL"))
    var node: String?

    @Option(
        name: .customLong("data-dir"),
        help: ArgumentHelp("Data directory of a node on this machine (or MESHNODE_DATA).", valueName: "DIR"))
    var dataDirectory: String?

    @Option(
        help: ArgumentHelp(
            "File with an API key or the node's admin token, for --node; default MESHNODE_API_KEY, "
                + "MESHNODE_ADMIN_TOKEN or DIR/admin.token.",
            valueName: "FILE"))
    var tokenFile: String?

    @Option(help: ArgumentHelp("PEM certificates to trust for an https node (or MESHNODE_CA_FILE).", valueName: "FILE"))
    var caFile: String?

    // Not a group: in a debug build the parser validates a nested group four times as often as the one around it.
    @Option(name: [.customShort("o"), .long], help: ArgumentHelp(OutputOptions.help)) var format = OutputFormat.text

    var output: OutputOptions {
        var output = OutputOptions()
        output.format = self.format
        return output
    }
}

/// `--data` where it names the directory; `send` and `call` have another `--data`.
struct DataDirectoryOptions: ParsableArguments {
    @Option(name: .customLong("data"), help: ArgumentHelp("The same as --data-dir.", valueName: "DIR"))
    var dataDirectory: String?

    /// Refuses a `--data-dir` that names another directory.
    func check(beside other: String?) throws {
        guard let own = self.dataDirectory, let other, other != own else { return }
        throw CommandFailure(
            "--data names \(own), and --data-dir \(other)", hint: "give only one of them", status: .usage)
    }
}

/// A command that asks a node.
protocol ClientCommand: AsyncParsableCommand {
    var client: ClientOptions { get }
    /// The data directory that was named, if one was.
    var namedDirectory: String? { get }
}

/// One that may name the directory with `--data` too; all but `send` and `call`, whose `--data` is the body.
protocol DataDirectoryCommand: ClientCommand {
    var directory: DataDirectoryOptions { get }
}

extension DataDirectoryCommand {
    var namedDirectory: String? { self.directory.dataDirectory ?? self.client.dataDirectory }
}

extension ClientCommand {
    var namedDirectory: String? { self.client.dataDirectory }

    var output: OutputOptions { self.client.output }

    func withNode<Result>(
        silenceMax: Duration? = NodeAPI.silenceDefault, _ body: (NodeAPI) async throws -> Result
    ) async throws -> Result {
        // Most commands are about the node that they ask: the first, if several are named.
        let address = try self.addresses()[0]
        return try await body(NodeAPI(address, silenceMax: silenceMax))
    }

    /// Sends one request and prints the response: as it came for JSON and YAML, and else with `text`.
    @discardableResult
    func printResponse<View: Decodable & SendableMetatype>(
        _ type: View.Type, _ path: String, method: String = "GET", body: [UInt8]? = nil,
        timeout: Duration = NodeAPI.timeoutDefault, text: (View) -> Void
    ) async throws -> View {
        let (view, bytes) = try await self.withNode {
            try await $0.decoded(type, path, method: method, body: body, timeout: timeout)
        }
        try self.output.show(bytes) { text(view) }
        return view
    }

    func addresses() throws -> [NodeAddress] {
        var environment = ProcessInfo.processInfo.environment
        if let file = self.client.caFile { environment["MESHNODE_CA_FILE"] = file }
        return try NodeAddress.all(
            node: self.client.node, data: self.namedDirectory, tokenFile: self.client.tokenFile,
            environment: environment)
    }
}
