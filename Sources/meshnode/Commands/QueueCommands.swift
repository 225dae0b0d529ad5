internal import ArgumentParser
internal import MeshAPI
internal import MeshJournal
internal import MeshSupport

struct QueueCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "queue", abstract: "Pause and resume the queue of an agent.",
        subcommands: [QueuePauseCommand.self, QueueResumeCommand.self])
}

struct QueuePauseCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "pause", abstract: "Let no further run of an agent begin.",
        discussion: "New runs are still accepted, and wait. Runs that have begun go on.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The agent or flow.", completion: .agents) var agent: String

    func run() async throws {
        try await self.printResponse(
            AgentContract.self, "/v1/agents/\(percentEncoded(self.agent))/pause", method: "POST"
        ) {
            printLine(
                printable("paused the queue of \($0.name); 'meshnode queue resume \($0.name)' lets its runs begin"))
        }
    }
}

struct QueueResumeCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "resume", abstract: "Let the runs of a paused agent begin again.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The agent or flow.", completion: .agents) var agent: String

    func run() async throws {
        try await self.printResponse(
            AgentContract.self, "/v1/agents/\(percentEncoded(self.agent))/resume", method: "POST"
        ) {
            printLine(printable("the queue of \($0.name) is not paused any more"))
        }
    }
}
