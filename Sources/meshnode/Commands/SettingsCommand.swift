internal import ArgumentParser
internal import MeshAPI
internal import MeshCore

struct SettingsCommand: FolderCommand {
    static let configuration = CommandConfiguration(
        commandName: "settings", abstract: "Show or change what holds for the mesh as a whole.",
        discussion: """
            With more replicas a message survives more nodes that are lost at once, and costs more: of 3 one may go, of 5 \
            two. Partitions get or give up replicas one after the other, and go on meanwhile.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @Option(help: ArgumentHelp("Copies of every message, each on another node.", valueName: "1|3|5"))
    var replicas: Int?
    @Option(
        help: ArgumentHelp(
            "For how long a node may be dead before others get its replicas, from 1s to 168h.", valueName: "DURATION"))
    var replaceAfter: String?

    func run() async throws {
        var changes: [String] = []
        if let replicas = self.replicas {
            guard MeshSettings.replicas.contains(replicas) else {
                throw CommandFailure("--replicas is 1, 3 or 5, not \(replicas)", status: .usage)
            }
            changes.append("replicas=\(replicas)")
        }
        if let text = self.replaceAfter {
            let duration = try MessageOptions.duration(text, of: "--replace-after")
            guard MeshSettings.replaceAfter.contains(duration) else {
                throw CommandFailure("--replace-after is from 1s to 168h, not \(printable(text))", status: .usage)
            }
            changes.append("replace_after_ms=\(duration.nanoseconds / 1_000_000)")
        }
        try await self.withNode { node in
            let (path, method) =
                changes.isEmpty ? ("/v1/settings", "GET") : ("/v1/settings?\(changes.joined(separator: "&"))", "POST")
            let (view, bytes) = try await node.decoded(SettingsView.self, path, method: method)
            try self.output.show(bytes) {
                printLine("replicas       \(view.replicas)")
                printLine("replace after  \(Human.duration(seconds: Double(view.replace_after_ms) / 1_000))")
            }
        }
    }
}
