internal import ArgumentParser
internal import Glibc
internal import MeshAPI
internal import MeshGateway
internal import MeshSupport

struct SecretsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "secrets", abstract: "Set, list or delete the secrets that definitions name as ${secret:NAME}.",
        subcommands: [SecretsSetCommand.self, SecretsListCommand.self, SecretsDeleteCommand.self])

    fileprivate static let namespaceHelp = ArgumentHelp(
        "The namespace whose definitions use it; by default the caller's.", valueName: "NAME")

    fileprivate static func path(of name: String, in namespace: String?) throws -> String {
        guard !name.isEmpty else { throw CommandFailure("the name is empty", status: .usage) }
        return "/v1/secrets/" + percentEncoded(name) + query(["namespace": namespace])
    }
}

struct SecretsSetCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Store a secret, or replace its value.",
        discussion: """
            The value comes from a prompt, from standard input or from --file, and cannot be read again. Without \
            --host, an existing secret keeps its hosts. A secret that has none is sent nowhere, and can only check the \
            signatures of a channel.
            """)

    @Argument(help: "The secret's name.") var name: String
    /// The parser's own error would print a value that was given here.
    @Argument(help: .private) var unexpected: [String] = []
    @Option(
        help: ArgumentHelp(
            "Where it may be sent: HOST or HOST:PORT, after http:// for plain HTTP; may be repeated.",
            valueName: "HOST"))
    var host: [String] = []
    @Option(help: ArgumentHelp("Read the value from this file.", valueName: "FILE")) var file: String?
    @Option(help: SecretsCommand.namespaceHelp) var namespace: String?
    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    func run() async throws {
        guard self.unexpected.isEmpty || self.unexpected == ["-"] && self.file == nil, !self.name.contains("=") else {
            throw CommandFailure(
                "a secret's value is never an argument, which other users and the shell's history can see",
                hint: "type it at the prompt, pipe it in, or use --file", status: .usage)
        }
        let path = try SecretsCommand.path(of: self.name, in: self.namespace)
        let hosts = self.host.flatMap { $0.split(separator: ",", omittingEmptySubsequences: false) }
        let body: JSONValue = [
            "value": .string(try self.value()),
            "hosts": hosts.isEmpty ? .null : .array(hosts.map { .string(String($0)) }),
        ]
        try await self.printResponse(SecretView.self, path, method: "PUT", body: JSON.encode(body)) { secret in
            let reach = secret.hosts.isEmpty ? "no host; --host adds one" : secret.hosts.joined(separator: ", ")
            let kept = hosts.isEmpty && !secret.hosts.isEmpty ? "keeps its hosts and " : ""
            printLine(printable("set \(secret.name), which \(kept)may be sent to \(reach)"))
            for warning in secret.warnings ?? [] { warn(printable(warning)) }
        }
    }

    /// As for a key's file, white space around the value is no part of it.
    private func value() throws -> String {
        let isTyped = self.file ?? "-" == "-" && isatty(STDIN_FILENO) == 1
        let text = try isTyped ? self.typed() : readText(self.file ?? "-", limit: 64 << 10)
        var value = text.drop(while: \.isWhitespace)
        while value.last?.isWhitespace == true { value.removeLast() }
        return String(value)
    }

    private func typed() throws -> String {
        var saved = termios()
        // The structures outlive the calls.
        guard unsafe tcgetattr(STDIN_FILENO, &saved) == 0 else {
            throw CommandFailure("the terminal cannot hide the value", hint: "pipe it in, or use --file")
        }
        // A terminal's own editing would cut a long line, and its Ctrl-C would leave the echo off.
        var hidden = saved
        hidden.c_lflag &= ~tcflag_t(ECHO | ICANON | ISIG)
        _ = unsafe tcsetattr(STDIN_FILENO, TCSAFLUSH, &hidden)
        defer { _ = unsafe tcsetattr(STDIN_FILENO, TCSAFLUSH, &saved) }
        warn(raw: printable("Type the value of \(self.name), which is not shown, and press Enter."))
        var keyboard = Keyboard()
        var value = String.UnicodeScalarView()
        while let key = keyboard.next(), key != "\u{3}", key != "\u{4}" {
            switch key {
            case "\n", "\r": return String(value)
            case "\u{7F}", "\u{8}": _ = value.popLast()
            case "\u{15}": value.removeAll()
            default: value.append(key)
            }
        }
        throw CommandFailure("nothing was set")
    }
}

struct SecretsListCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "List the secrets with their hosts, and without their values.")

    private struct List: Decodable, Sendable { var secrets: [SecretView] }

    @Option(help: ArgumentHelp("Only this namespace's.", valueName: "NAME")) var namespace: String?
    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    func run() async throws {
        try await self.printResponse(List.self, "/v1/secrets" + query(["namespace": self.namespace])) { list in
            guard !list.secrets.isEmpty else {
                return warn(raw: "There are no secrets; 'meshnode secrets set NAME --host HOST' adds one.")
            }
            var table = Table(["NAME", "NAMESPACE", "STATUS", "UPDATED", "HOSTS"].map { Table.Column.left($0) })
            for secret in list.secrets {
                table.add([
                    secret.name, secret.namespace ?? "-", secret.status.rawValue, "\(secret.updated.prefix(16))Z",
                    secret.hosts.isEmpty ? "-" : secret.hosts.joined(separator: ","),
                ])
            }
            printLine(table.text(width: nil))
            for secret in list.secrets {
                guard let hint = secret.hint else { continue }
                warn(printable("no reachable member has the key of \(secret.name), as after a restore; \(hint)"))
            }
        }
    }
}

struct SecretsDeleteCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete a secret. Calls that need it fail from then on, also in open runs.")

    @Argument(help: "The secret's name.") var name: String
    @Option(help: SecretsCommand.namespaceHelp) var namespace: String?
    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    func run() async throws {
        let path = try SecretsCommand.path(of: self.name, in: self.namespace)
        try await self.printResponse(SecretView.self, path, method: "DELETE") {
            printLine("deleted \(printable($0.name))")
            for warning in $0.warnings ?? [] { warn(printable(warning)) }
        }
    }
}
