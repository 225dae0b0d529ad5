internal import ArgumentParser
internal import MeshAPI
internal import MeshAgents
internal import MeshClient

struct RunsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "runs", abstract: "List, inspect, follow, answer, cancel and delete the runs of agents.",
        subcommands: [
            RunsListCommand.self, RunsShowCommand.self, RunsWatchCommand.self, RunsCancelCommand.self,
            RunsResumeCommand.self, RunsDeleteCommand.self,
        ], defaultSubcommand: RunsListCommand.self)
}

struct RunsListCommand: FolderCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "List runs, the newest first.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @Option(help: ArgumentHelp("Only the runs of this agent.", valueName: "NAME"), completion: .agents) var agent:
        String?
    @Option(help: ArgumentHelp("Only the runs of this session.", valueName: "NAME")) var session: String?
    @Option(help: ArgumentHelp("pending, running, input_required, completed, failed or canceled.", valueName: "STATUS"))
    var status: String?
    @Option(help: ArgumentHelp("How many runs, at most 500.", valueName: "N")) var limit = 20
    @Option(help: ArgumentHelp("Continue where an earlier listing ended.", valueName: "CURSOR")) var after: String?

    func run() async throws {
        try await self.withNode { node in
            var list = try await self.page(after: self.after, limit: self.limit, node)
            // A node looks at a bounded part of the index for each page.
            while list.runs.count < self.limit, let cursor = list.next {
                let page = try await self.page(after: cursor, limit: self.limit - list.runs.count, node)
                list.runs += page.runs
                list.next = page.next
            }
            try self.output.show(list) {
                printLine(RunText().list(list.runs))
                if let next = list.next { warn(raw: printable("There may be more: add --after \(next)")) }
            }
        }
    }

    private func page(after: String?, limit: Int, _ node: NodeAPI) async throws -> RunList {
        let parameters = query([
            "agent": self.agent, "session": self.session, "status": self.status, "after": after, "limit": String(limit),
        ])
        return try await node.decoded(RunList.self, "/v1/runs" + parameters).value
    }
}

struct RunsShowCommand: FolderCommand {
    static let configuration = CommandConfiguration(
        commandName: "show", abstract: "Show a run with its steps as a waterfall, and what it waits for.")
    private static let childrenMax = 100

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @Argument(help: "The id of the run.") var id: String

    func run() async throws {
        try await self.withNode { node in
            let (run, bytes) = try await node.decoded(RunView.self, RunClient.path(ofRun: self.id))
            var children: [String: RunView] = [:]
            var wanted = self.output.isText ? run.steps.compactMap(\.child)[...] : []
            while children.count < Self.childrenMax, let id = wanted.popFirst() {
                // A child may have expired.
                guard let child = try? await node.decoded(RunView.self, RunClient.path(ofRun: id)).value else {
                    continue
                }
                children[id] = child
                wanted += child.steps.compactMap(\.child)
            }
            try self.output.show(bytes) { printLine(RunText().details(run, children: children)) }
        }
    }
}

struct RunsWatchCommand: FolderCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Stream a run's answer from its start until the run ends.",
        discussion: "With -o json, each event is one line. Ctrl-C leaves the run running.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @Argument(help: "The id of the run.") var id: String

    func run() async throws {
        var printer = AnswerPrinter(run: self.id)
        let ended = try await RunClient(addresses: try self.addresses()).follow(self.id) { kind, event, json in
            guard !self.output.isText else { return printer.receive(kind, event) }
            var members = try JSON.decode([String: RawJSON].self, from: json)
            members["event"] = RawJSON(.string(kind.rawValue))
            try self.output.showNext(JSON.encode(members)) {}
        }
        if let failure = ended.failure { throw failure }
    }
}

struct RunsCancelCommand: FolderCommand {
    static let configuration = CommandConfiguration(commandName: "cancel", abstract: "Cancel a run and its children.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @Argument(help: "The id of the run.") var id: String

    func run() async throws {
        let (run, bytes) = try await RunClient(addresses: try self.addresses()).cancel(self.id)
        try self.output.show(bytes) {
            printLine(
                printable(
                    run.status == .canceled ? "\(run.id) canceled" : "\(run.id) had already \(run.status.rawValue)"))
        }
    }
}

struct RunsDeleteCommand: FolderCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete a run that has ended, with its children.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var folder: FolderOptions
    @Argument(help: "The id of the run.") var id: String

    func run() async throws {
        _ = try await self.withNode { try await $0.request("DELETE", RunClient.path(ofRun: self.id)) }
        try self.output.show(["id": self.id, "change": "deleted"]) { printLine(printable("\(self.id) deleted")) }
    }
}
