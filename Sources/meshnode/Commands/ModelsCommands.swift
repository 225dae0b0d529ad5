internal import ArgumentParser
internal import MeshAPI
internal import MeshServing
internal import MeshSupport

struct ModelsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "models", abstract: "Show the served models and the workers, with their replicas.",
        subcommands: [ModelsListCommand.self, ModelsExplainCommand.self, ModelsCheckCommand.self],
        defaultSubcommand: ModelsListCommand.self)
}

struct ModelsListCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "List the models and workers with their replicas, queue and speed.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions

    private struct List: Decodable { var deployments: [ServingView] }

    func run() async throws {
        try await self.printResponse(List.self, "/v1/serving") { list in
            printLine(Self.table(list.deployments))
            for view in list.deployments where view.obstacle != nil {
                warn(printable("\(view.name) lacks replicas; see 'meshnode models explain \(view.name)'"))
            }
        }
    }

    private static func table(_ views: [ServingView]) -> String {
        var table = Table([
            .flexible("NAME", min: 12), .left("KIND"), .flexible("STATE", min: 11), .right("REPLICAS"), .left("RANGE"),
            .right("ACTIVE"), .right("QUEUE"), .right("TOKENS/S"), .flexible("DEVICES", min: 16),
        ])
        for view in views {
            let speeds = view.replicas.compactMap(\.tokens_per_second)
            let progress = view.state == "starting" ? view.replicas.compactMap(\.progress).first : nil
            table.add([
                view.name, view.kind, progress ?? view.state, "\(view.replicas.count { $0.state == "ready" })",
                "\(view.min)-\(view.max)", view.kind == "Model" ? "\(view.replicas.map(\.requests).reduce(0, +))" : "-",
                "\(view.queue)",
                speeds.isEmpty ? "-" : "\((speeds.reduce(0, +) * 10 / Double(speeds.count)).rounded() / 10)",
                Human.text(view.replicas.map(\.place).joined(separator: " ")),
            ])
        }
        return table.text(width: Terminal.width, color: Terminal.hasColor)
    }
}

struct ModelsExplainCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "explain", abstract: "Say why a model or a worker runs where it does, or why it cannot run.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The name of the model or worker.") var name: String

    func run() async throws {
        try await self.printResponse(ServingView.self, "/v1/serving/\(percentEncoded(self.name))") { view in
            for line in Self.lines(view) { printLine(printable(line)) }
        }
    }

    private static func lines(_ view: ServingView) -> [String] {
        func section(_ title: String, _ items: [String]) -> [String] {
            items.isEmpty ? [] : ["", title] + items.map { "  " + $0 }
        }
        let replicas = view.replicas.map { replica in
            let memory = replica.reserved_bytes > 0 ? ", \(Human.bytes(replica.reserved_bytes)) reserved" : ""
            let estimate = replica.estimated_bytes.map { ", \(Human.bytes($0)) estimated" } ?? ""
            let taken = replica.taken_bytes.map { ", \(Human.bytes($0)) taken" } ?? ""
            let context = replica.context.map { ", context of \($0) tokens" } ?? ""
            return "\(replica.place): \(replica.progress ?? replica.state)\(memory)\(estimate)\(taken)\(context)"
                + "\(replica.outdated ? ", outdated" : ""); \(replica.reason)"
        }
        let candidates = view.candidates ?? []
        // A node that is backing off already shows its failure.
        let failures = view.failures.filter { failure in
            !candidates.contains { $0.node == failure.node && $0.backing_off == true }
        }
        var lines = [
            "\(view.kind) \(view.name) is \(view.state); it may have \(view.min) to \(counted(view.max, "replica"))"
        ]
        if let commit = view.commit { lines.append("Its weights are pinned to commit \(commit)") }
        lines += section("Warnings:", view.warnings ?? [])
        return lines
            + section("Replicas:", replicas)
            + section("For one more replica:", candidates.map { "\($0.node): \($0.reason)" })
            + section(
                "Recent failures:",
                failures.map { "\($0.node), \(counted($0.count, "time")), last at \($0.at): \($0.reason)" })
    }
}

extension ServingView.Replica {
    /// Such as `beta:gpu.0,gpu.1`.
    fileprivate var place: String {
        self.node + (self.devices.isEmpty ? "" : ":" + self.devices.joined(separator: ","))
    }
}
