internal import ArgumentParser
internal import MeshCore
internal import MeshDaemon
internal import MeshTransport

struct TokenCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token", abstract: "Print the join token of the mesh that the data directory belongs to.",
        discussion: """
            Anyone who has the token can join the mesh. The token is read from the data directory, so no daemon is \
            needed. With --new, the command generates a token for a new mesh. Start each node with that token and \
            list the others with --join. With --nodes N, the mesh bootstraps itself once N nodes have joined.
            """)

    @OptionGroup var data: DataOptions
    @Flag(help: "Generate a token for a new mesh; no file is read or written.") var new = false
    @Option(help: ArgumentHelp("With --new: number of nodes that bootstrap the mesh, 2 to 255.", valueName: "N"))
    var nodes: Int?
    @OptionGroup var output: OutputOptions

    func validate() throws {
        if let nodes = self.nodes {
            guard self.new else { throw ValidationError("--nodes applies only to the token of a new mesh: add --new") }
            guard JoinToken.foundersRange ~= nodes else {
                throw ValidationError(
                    "--nodes is \(nodes); it must be from 2 to 255, and a single server starts without a token")
            }
        }
        guard !self.new || self.data.named == nil else {
            throw ValidationError("--new does not read a data directory: omit --data")
        }
    }

    func run() throws {
        let token = self.new ? self.newToken() : try self.tokenOfDirectory()
        try self.output.show(["token": token]) { printLine(token) }
    }

    private func newToken() -> String {
        var token = MeshKeys.generate().token(cluster: .random())
        token.founders = self.nodes
        return token.text
    }

    private func tokenOfDirectory() throws -> String {
        let path = try self.data.path()
        guard let token = try DataDirectory(existing: path).meshToken() else {
            throw CommandFailure(
                "there is no mesh in \(path)", hint: "create or join one with 'meshnode start'", status: .notFound)
        }
        return token
    }
}

struct VersionCommand: ParsableCommand {
    static let configuration = CommandConfiguration(commandName: "version", abstract: "Print the version.")

    struct Versions: Encodable {
        let version = Meshnode.version
        let commit = BuildCommit.value
    }

    @Flag(help: "Also print the commit that the program was built from.") var verbose = false
    @OptionGroup var output: OutputOptions

    func run() throws {
        try self.output.show(Versions()) {
            printLine("meshnode \(Meshnode.version)")
            if self.verbose { printLine("commit \(BuildCommit.value ?? "unknown")") }
        }
    }
}

struct CompletionCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "completion", abstract: "Print a completion script for a shell.",
        discussion: """
            bash: meshnode completion bash > /etc/bash_completion.d/meshnode
            zsh:  meshnode completion zsh > /usr/local/share/zsh/site-functions/_meshnode
            fish: meshnode completion fish > /etc/fish/completions/meshnode.fish
            Names of members and definitions are completed too, from the node of MESHNODE_NODE or MESHNODE_DATA.
            """, aliases: ["completions"])

    enum Shell: String, ExpressibleByArgument, CaseIterable { case bash, zsh, fish }

    @Argument(help: "bash, zsh or fish.") var shell: Shell

    func run() throws {
        let shell: CompletionShell =
            switch self.shell {
            case .bash: .bash
            case .zsh: .zsh
            case .fish: .fish
            }
        let script = Meshnode.completionScript(for: shell)
        guard self.shell == .fish else { return printLine(script) }
        let lines = script.split(separator: "\n", omittingEmptySubsequences: false)
        printLine(lines.map(Self.limitedToItsCommand).joined(separator: "\n"))
    }

    /// The condition of each of fish's rules parses the whole line, which adds up to seconds for one TAB. This puts a
    /// cheap condition before it.
    private static func limitedToItsCommand(_ rule: Substring) -> String {
        let start = "complete -c 'meshnode' "
        guard rule.hasPrefix(start + "-n "), let path = rule.split(separator: "\"").dropFirst().first,
            let command = path.split(separator: " ").dropFirst().first
        else { return String(rule) }
        return "\(start)-n '__fish_seen_subcommand_from \(command)' \(rule.dropFirst(start.count))"
    }
}
