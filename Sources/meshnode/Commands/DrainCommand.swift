internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshDocuments
internal import MeshRaft
internal import MeshSupport

struct DrainCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "drain",
        abstract: "Move leadership, replicas and actors off a node for maintenance.",
        discussion: """
            The default is the node that receives the command. Leadership moves a few partitions at a time, after \
            running turns finish. A replica moves if another member can take it. Otherwise it stays, and the node can \
            still be stopped. Actors move after their current turn; an actor waits if no other member qualifies. The \
            drain stays in effect across restarts, until --cancel.
            """)

    private static let interval = Duration.milliseconds(250)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "Name, id or id prefix of a member.") var member: String?
    @Flag(help: "Cancel the drain, so that the node takes work again.") var cancel = false
    @Flag(help: "Only show the progress.") var status = false
    @Flag(help: "Do not wait for the drain to finish.") var noWait = false
    @Option(help: ArgumentHelp("A reason to show in the drain's status.", valueName: "TEXT")) var reason = ""
    @Option(help: ArgumentHelp("How long to wait for the drain to finish.", valueName: "DURATION")) var timeout = "10m"

    func validate() throws {
        guard !(self.cancel && self.status) else { throw ValidationError("give one of --cancel and --status") }
    }

    func run() async throws {
        let waitLimit = try Duration(self.timeout, of: "--timeout")
        try await self.withNode { node in
            let name = try await self.name(at: node)
            let path = "/v1/members/\(percentEncoded(name))/drain"
            let (method, query) =
                self.status
                ? ("GET", "") : self.cancel ? ("DELETE", "") : ("POST", "?reason=\(percentEncoded(self.reason))")
            var (view, bytes) = try await node.decoded(DrainView.self, path + query, method: method)
            if method == "POST", !self.noWait {
                let deadline = ContinuousClock.now + waitLimit
                while view.state == "draining" {
                    guard ContinuousClock.now < deadline else {
                        throw CommandFailure(
                            "\(printable(view.name)) is not drained after \(self.timeout): \(Self.rest(of: view))",
                            hint:
                                """
                                the drain continues as other members take over; check it with --status, or \
                                stop it with --cancel
                                """,
                            status: .timedOut
                        )
                    }
                    try await Task.sleep(for: Self.interval)
                    let before = view
                    (view, bytes) = try await node.decoded(DrainView.self, path)
                    let isNews = Self.rest(of: view) != Self.rest(of: before)
                    if isNews, view.state == "draining", self.output.isText { warn(raw: Self.rest(of: view)) }
                }
            }
            try self.output.show(bytes) { printLine(Self.text(of: view)) }
        }
    }

    private func name(at node: NodeAPI) async throws -> String {
        if let member = self.member { return member }
        return try await node.decoded(StatusView.self, "/v1/status").value.node.id
    }

    private static func rest(of view: DrainView) -> String {
        let rest = "\(counted(view.leads, "partition")) to hand over, \(counted(view.replicas, "replica"))"
        guard let actors = view.actors else { return view.state == "draining" ? "\(rest); it does not answer" : rest }
        return actors == 0 ? rest : "\(rest), \(counted(actors, "actor")) still running"
    }

    private static func text(of view: DrainView) -> String {
        let name = printable(view.name)
        let reason = view.reason.isEmpty ? "" : " (\(printable(view.reason)))"
        switch view.state {
        case "active": return "\(name) is active: it leads \(view.leads) partitions and holds \(view.replicas) replicas"
        case "drained" where view.kept == 0: return "\(name) is drained\(reason): it leads and holds nothing"
        case "drained":
            return
                "\(name) is drained\(reason): it leads nothing; \(view.kept) replicas stay, since no other member could "
                + "take them"
        default: return "\(name) is \(view.state)\(reason): \(self.rest(of: view))"
        }
    }
}
