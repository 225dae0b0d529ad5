internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshServices
internal import MeshSupport

struct FilesBaseCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "base", abstract: "List an agent's bases, take one from a session, or delete one.",
        discussion: """
            A base is a set of files that is stored once. A new workspace begins with the base 'default', unless its \
            first run names another. Replacing or deleting a base changes no existing session. Everyone who may call \
            the agent can read its bases. 'meshnode files put --base' makes one from a directory.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The name of the base. Without it, the command lists the bases.") var name: String?
    @Option(help: ArgumentHelp("The agent that the bases belong to.", valueName: "NAME"), completion: .agents)
    var agent: String
    @Option(help: ArgumentHelp("Make this session's files the base.", valueName: "NAME"), completion: .sessions)
    var session: String?
    @Option(help: ArgumentHelp("The API key or JWT subject that owns the session.", valueName: "NAME"))
    var owner: String?
    @Flag(help: "Delete the base.") var delete = false

    func validate() throws {
        let actions = [self.session != nil, self.delete].count { $0 }
        guard actions == (self.name == nil ? 0 : 1), self.name != "" else {
            throw ValidationError("give a name with either --session or --delete, or none of them to list the bases")
        }
        guard self.owner == nil || self.session != nil else { throw ValidationError("--owner needs --session") }
    }

    func run() async throws {
        guard let name = self.name else { return try await self.list() }
        let route = BaseView.route(name, of: self.agent)
        guard let session = self.session else {
            _ = try await self.withNode { try await $0.request("DELETE", route) }
            return try self.output.show(["deleted": name]) {
                printLine(printable("deleted the base \(name) of \(self.agent)"))
            }
        }
        try await self.warnOfChannel(session: self.session, of: self.agent, owner: self.owner)
        let base = try await self.withNode {
            try await $0.decoded(
                BaseView.self, route + query(["owner": self.owner]), method: "POST",
                headers: [("Content-Type", "application/json")], body: JSON.encode(["session": session]),
                timeout: .seconds(3_600)
            ).value
        }
        try self.show(stored: base, of: self.agent)
    }

    private func list() async throws {
        try await self.printResponse([String: [BaseView]].self, "/v1/agents/\(percentEncoded(self.agent))/bases") {
            var table = Table([.left("NAME"), .right("FILES"), .right("SIZE"), .left("MODIFIED")])
            for base in $0["bases"] ?? [] {
                table.add([printable(base.name), String(base.files), Human.bytes(base.bytes), base.modified])
            }
            printLine(table.text(width: nil, color: Terminal.hasColor))
        }
    }
}

extension FilesPutCommand {
    /// A directory takes the place of what the base has there, and a single file is added.
    func put(_ archive: LocalArchive, asBase name: String) async throws {
        func route(isDryRun: Bool) -> String {
            let replaces = String(self.replace || archive.isOfDirectory)
            return BaseView.route(name, of: self.agent) + "/workspace"
                + query(["path": self.path, "replace": replaces, "dry_run": isDryRun ? "true" : nil])
        }
        let base = try await self.withNode { node in
            // A refusal in the middle of an upload may reach the client only as a closed connection.
            _ = try await node.request("PUT", route(isDryRun: true))
            return try await node.put(archive, to: route(isDryRun: false), as: BaseView.self)
        }
        try self.show(stored: base, of: self.agent)
    }
}

extension BaseView {
    static func route(_ name: String, of agent: String) -> String {
        "/v1/agents/\(percentEncoded(agent))/bases/\(percentEncoded(name))"
    }
}

extension DataDirectoryCommand {
    fileprivate func show(stored base: BaseView, of agent: String) throws {
        for warning in base.warnings ?? [] { warn(printable(warning)) }
        try self.output.show(base) {
            let content = "\(counted(base.files, "file")) (\(Human.bytes(base.bytes)))"
            printLine(printable("the base \(base.name) of \(agent) now has \(content)"))
        }
    }
}
