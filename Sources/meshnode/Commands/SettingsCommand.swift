internal import ArgumentParser
internal import MeshAPI
internal import MeshCore
internal import MeshPlacement

struct SettingsCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "settings", abstract: "Show or change mesh-wide settings.",
        discussion: """
            More replicas tolerate more simultaneous node failures, at a higher cost: 3 replicas tolerate one \
            failure, and 5 tolerate two. Partitions add or remove replicas one at a time and stay available.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Option(help: ArgumentHelp("Number of copies of every message, each on a different node.", valueName: "1|3|5"))
    var replicas: Int?
    @Option(
        help: ArgumentHelp(
            "How long a node may be dead before its replicas are replaced, from 1s to 168h.", valueName: "DURATION"))
    var replaceAfter: String?

    func run() async throws {
        var changes: [String] = []
        if let replicas = self.replicas {
            guard MeshSettings.replicas.contains(replicas) else {
                throw CommandFailure("--replicas must be 1, 3 or 5, not \(replicas)", status: .usage)
            }
            changes.append("replicas=\(replicas)")
        }
        if let text = self.replaceAfter {
            let duration = try Duration(text, of: "--replace-after")
            guard MeshSettings.replaceAfter.contains(duration) else {
                throw CommandFailure("--replace-after must be from 1s to 168h, not \(printable(text))", status: .usage)
            }
            changes.append("replace_after_ms=\(duration.nanoseconds / 1_000_000)")
        }
        let (path, method) =
            changes.isEmpty ? ("/v1/settings", "GET") : ("/v1/settings?\(changes.joined(separator: "&"))", "POST")
        try await self.printResponse(SettingsView.self, path, method: method) { view in
            printLine("replicas       \(view.replicas)")
            printLine("replace after  \(Human.duration(seconds: Double(view.replace_after_ms) / 1_000))")
        }
    }
}
