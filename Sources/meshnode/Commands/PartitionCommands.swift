internal import ArgumentParser
internal import MeshAPI
internal import MeshClient

struct PartitionsCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "partitions", abstract: "List the partitions, their leaders and replicas.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Flag(help: "Only partitions that are under-replicated or have no leader.") var lacking = false
    @Flag(
        help:
            "Compare the replicas of each partition by reading all their data. Exits with 1 unless all are equal."
    )
    var verify = false

    func run() async throws {
        if self.verify { return try await self.showVerification() }
        try await self.printResponse(PartitionsView.self, "/v1/partitions") { self.print($0) }
    }

    private func showVerification() async throws {
        let view = try await self.printResponse(
            VerificationView.self, "/v1/partitions/verify", timeout: .seconds(7_200), text: { self.print($0) })
        guard view.missing.isEmpty, view.partitions.allSatisfy({ $0.state == "equal" }) else {
            throw ExitCode(ExitStatus.failed.rawValue)
        }
    }

    private func print(_ view: VerificationView) {
        var table = Table([
            .right("PARTITION"), .left("STATE"), .flexible("NODE", min: 8), .right("ENTRY"), .left("DIGEST"),
        ])
        let unequal = view.partitions.filter { $0.state != "equal" }
        for partition in unequal {
            for replica in partition.replicas {
                table.add([
                    String(partition.partition), partition.state, replica.node, String(replica.applied),
                    replica.digest,
                ])
            }
        }
        if !unequal.isEmpty { printLine(table.text(width: Terminal.width, color: Terminal.hasColor)) }
        let replicas = view.partitions.map(\.replicas.count).reduce(0, +)
        let counts = ["equal", "moving", "different"].map { state in
            "\(view.partitions.count { $0.state == state }) \(state)"
        }
        printLine("\(view.partitions.count) partitions, \(replicas) replicas: \(counts.joined(separator: ", "))")
        warn(ofSilent: view.missing, "their replicas are missing")
    }

    private func print(_ view: PartitionsView) {
        var table = Table([
            .right("PARTITION"), .left("STATE"), .flexible("LEADER", min: 8), .flexible("OTHERS", min: 12),
            .right("LAG"), .right("MESSAGES"), .right("SIZE"),
        ])
        for partition in view.partitions where !self.lacking || partition.state != "ok" {
            let leader = partition.replicas.first { $0.role == "leader" }?.node ?? ""
            let others = partition.replicas.filter { $0.role != "leader" }.map { replica in
                let notes = [("learner", replica.role == "learner"), ("silent", replica.silent)].filter(\.1).map(\.0)
                return notes.isEmpty ? replica.node : "\(replica.node) (\(notes.joined(separator: ", ")))"
            }
            table.add([
                String(partition.partition), partition.state, leader, others.joined(separator: ", "),
                String(partition.replicas.map(\.lag).max() ?? 0), String(partition.messages),
                Human.bytes(Int(clamping: partition.message_bytes &+ partition.log_bytes)),
            ])
        }
        printLine(table.text(width: Terminal.width, color: Terminal.hasColor))
        warn(ofSilent: view.missing, "the partitions they lead are missing")
    }
}

struct ExplainCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "explain", abstract: "Show where an actor runs, and why.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The actor's path.") var path: String

    func run() async throws {
        let path = self.path.hasPrefix("/") ? String(self.path.dropFirst()) : self.path
        try await self.printResponse(ExplainView.self, "/v1/explain/\(path)") { self.print($0) }
    }

    private func print(_ view: ExplainView) {
        printLine("\(printable(view.path)) is in partition \(view.partition)")
        printLine("leader      \(printable(view.leader ?? "unknown to this node"))")
        printLine(
            "replicas    \(view.wanted.isEmpty ? "unknown to this node" : printable(view.wanted.joined(separator: ", ")))"
        )
        printLine("definition  \(view.definition.isEmpty ? "none" : printable(view.definition))")
        if let host = view.host {
            let reason = view.candidates.isEmpty && host == view.leader ? ", which leads its partition" : ""
            printLine("runs at     \(printable(host)), token \(printable(view.token ?? "not granted yet"))\(reason)")
        }
        if let change = view.last_change {
            let origin = (change.method.map { " by \($0)" } ?? "") + (change.caller.map { ", from \($0)" } ?? "")
            printLine("changed     \(wallTime(change.at))\(printable(origin))")
        }
        if let waiting = view.waiting, waiting > 0 { printLine("waiting     \(waiting)") }
        if let obstacle = view.obstacle { printLine("cannot run  \(printable(obstacle))") }
        self.print(view.candidates)
        for move in view.host_moves {
            printLine(
                "host        \(wallTime(move.at)) \(printable(move.from.joined())) to \(printable(move.to.joined()))"
                    + (move.reason.isEmpty ? "" : ": \(printable(move.reason))"))
        }
        for move in view.moves {
            printLine(
                "moved       \(wallTime(move.at)) \(move.reason): \(printable(move.from.joined(separator: ", "))) to "
                    + printable(move.to.joined(separator: ", ")))
        }
    }
}

extension ExplainCommand {
    private func print(_ candidates: [ExplainView.Candidate]) {
        guard candidates.count > 1 || candidates.contains(where: { $0.finding != "fits" }) else { return }
        var table = Table([.left("CANDIDATE"), .right("SCORE"), .flexible("BECAUSE", min: 24)])
        for candidate in candidates {
            let parts = candidate.parts.map { "\($0.criterion) \($0.points) (\($0.because))" }
            let fits = candidate.finding == "fits"
            table.add([
                candidate.node, fits ? String(candidate.score) : "no",
                fits ? parts.joined(separator: ", ") : candidate.reason,
            ])
        }
        printLine(table.text(width: Terminal.width, color: Terminal.hasColor))
    }
}

struct InitCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "init",
        abstract: "Bootstrap a mesh that was started from 'token --new'. Run once, on any node.",
        discussion: """
            This is not needed for a mesh created by 'meshnode start' without a token, or from 'meshnode token --new \
            --nodes N'. All members must be running, because each one votes.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Flag(help: "Bootstrap without unreachable members; only if they are permanently gone.") var force =
        false

    func run() async throws {
        try await self.withNode { node in
            let answer = try await node.request(
                "POST", "/v1/init\(self.force ? "?force=true" : "")", timeout: .seconds(60))
            try self.output.show(answer.body) { printLine("the mesh is founded") }
        }
    }
}
