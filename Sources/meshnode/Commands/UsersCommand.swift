internal import ArgumentParser
internal import MeshAPI
internal import MeshServices
internal import MeshSupport

struct UsersCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "users", abstract: "Erase the data of end users.", subcommands: [UsersEraseCommand.self])
}

struct UsersEraseCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "erase", abstract: "Erase an end user's actors, runs, sessions, files and memory.",
        discussion: "Open runs are canceled. If the command is interrupted, repeat it. Without data, it exits with 4.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The 'user' of the runs and actors, or a channel's sender.") var user: String
    @Option(help: ArgumentHelp("The API key that acts for the user; by default the caller.", valueName: "NAME"))
    var owner: String?

    func validate() throws { if self.user.isEmpty { throw ValidationError("the user's name is empty") } }

    func run() async throws {
        let path = "/v1/users/" + percentEncoded(self.user) + query(["owner": self.owner])
        let erasure = try await self.printResponse(Erasure.self, path, method: "DELETE", timeout: .seconds(600)) {
            erasure in
            for line in Self.lines(of: erasure) { printLine(printable(line)) }
        }
        if self.owner == nil, !erasure.otherOwners.isEmpty {
            throw CommandFailure("other owners still have a user of this name", hint: "name one with --owner")
        }
        guard erasure.found else { throw ExitCode(ExitStatus.notFound.rawValue) }
    }

    private static func lines(of erasure: Erasure) -> [String] {
        let memory = erasure.memories.isEmpty ? "" : ", and the memory at " + erasure.memories.joined(separator: ", ")
        let actors = erasure.actors.flatMap { $0 == 0 ? nil : counted($0, "actor") + ", " } ?? ""
        let runs = actors + counted(erasure.runs, "run", "runs")
        let sessions = counted(erasure.sessions, "session", "sessions")
        let summary =
            !erasure.found
            ? "Found no data of '\(erasure.user)', so nothing was erased. Check the name and --owner."
            : "Erased \(runs) and \(sessions) of '\(erasure.user)'\(memory)."
        return [summary]
            + erasure.warnings.map { "warning: " + $0 }
            + erasure.otherOwners.map {
                "Another owner has a user of this name; to erase that one, add --owner '\($0)'."
            }
    }
}
