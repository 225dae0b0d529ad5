internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshSupport

struct WorkersCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "workers", abstract: "List the attached workers, and choose the version for new runs.",
        subcommands: [WorkersListCommand.self, WorkersPinCommand.self, WorkersUnpinCommand.self],
        defaultSubcommand: WorkersListCommand.self)
}

struct WorkersListCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "List the attached workers, and each version with its open and stalled runs.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    func run() async throws {
        try await self.withNode { node in
            let (list, bytes) = try await node.decoded(WorkerList.self, "/v1/workers")
            var members = try JSON.decode([String: RawJSON].self, from: bytes)
            var versions = VersionList(versions: [])
            do {
                let answer = try await node.decoded(VersionList.self, "/v1/versions", timeout: .seconds(3))
                versions = answer.value
                members["versions"] = try JSON.decode([String: RawJSON].self, from: answer.bytes)["versions"]
            } catch let failure as CommandFailure {
                warn("the versions are missing: \(failure.message)")
            }
            try self.output.show(members) {
                printLine(list.text + (versions.versions.isEmpty ? "" : "\n\n" + versions.text))
                for warning in list.warnings + versions.warnings { warn(warning) }
            }
        }
    }
}

struct WorkersPinCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "pin", abstract: "Give an agent's new runs to one version, while a worker of it is attached.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The name of the agent.", completion: .agents) var agent: String
    @Argument(help: ArgumentHelp("A version that the agent's code declares.", valueName: "VERSION")) var name: String

    func run() async throws { try await self.pin(self.agent, to: .string(self.name)) }
}

struct WorkersUnpinCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "unpin", abstract: "Give an agent's new runs to its newest attached version again.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The name of the agent.", completion: .agents) var agent: String

    func run() async throws { try await self.pin(self.agent, to: .null) }
}

extension ClientCommand {
    fileprivate func pin(_ agent: String, to version: JSONValue) async throws {
        let (list, bytes) = try await self.withNode {
            try await $0.decoded(
                VersionList.self, "/v1/agents/\(percentEncoded(agent))/version", method: "PUT",
                headers: [("Content-Type", "application/json")], body: JSON.encode(["version": version]))
        }
        try self.output.show(bytes) {
            printLine(list.text)
            for warning in list.warnings { warn(warning) }
        }
    }
}
