internal import ArgumentParser
internal import MeshAPI
internal import MeshCore
internal import MeshSupport

struct StateRestoreCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Bring back the keys that an actor's latest migration has changed.",
        discussion: """
            They are kept for 30 days. Later changes of those keys are lost, and rows stay as they are. The next turn \
            migrates the state again, so first deploy the earlier version or a corrected migration.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The actor's path.") var path: String

    func run() async throws {
        let path = try ActorPath(argument: self.path).description
        _ = try await self.printResponse(
            RestoredState.self, "/v1/actors\(path):restore", method: "POST", timeout: .seconds(120)
        ) { printLine(printable("\(path) has its earlier \($0.keys.joined(separator: ", ")) again")) }
    }
}
