internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshJournal
internal import MeshRuns
internal import MeshServices
internal import MeshSupport

struct RunsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "runs",
        abstract: "List, inspect, follow, answer, retry, cancel, export and delete the runs of agents.",
        subcommands: [
            RunsListCommand.self, RunsShowCommand.self, RunsWatchCommand.self, RunsCancelCommand.self,
            RunsResumeCommand.self, RunsSignalCommand.self, RunsRetryCommand.self, RunsDeleteCommand.self,
            RunsCasesCommand.self, RunsExportCommand.self,
        ], defaultSubcommand: RunsListCommand.self)
}

struct RunsListCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "List runs, the newest first.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup(title: "Filter") var filter: RunFilterOptions
    @Flag(help: "Only the runs that have not ended: pending, running or input_required.") var open = false
    @Option(help: ArgumentHelp("How many runs, at most 500.", valueName: "N")) var limit = 20
    @Option(help: ArgumentHelp("Continue where an earlier listing ended.", valueName: "CURSOR")) var after: String?

    func run() async throws {
        try await self.withNode { node in
            // Made once, so that a duration means the same time on every page.
            let path = self.filter.path("/v1/runs", self.open ? [("open", "true")] : [])
            let isBrief = self.output.isText
            var list = try await node.runs(at: path, after: self.after, limit: self.limit, isBrief: isBrief)
            // A node looks at a bounded part of the index for each page.
            while list.runs.count < self.limit, let cursor = list.next {
                let page = try await node.runs(
                    at: path, after: cursor, limit: self.limit - list.runs.count, isBrief: isBrief)
                list.runs += page.runs
                list.next = page.next
            }
            try self.output.show(list) {
                printLine(RunText().list(list.runs))
                for run in list.runs where self.filter.stalled { run.stallNotice.map { warn(raw: $0) } }
                if let next = list.next { warn(raw: printable("There may be more: add --after \(next)")) }
            }
        }
    }
}

struct RunsWatchCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Stream a run's answer from its start until the run ends.",
        discussion: """
            With -o json, each event is one line. A run that continues as a new one is followed there. Ctrl-C leaves \
            the run running.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(help: "The id of the run.", transform: runID) var id: String
    @OptionGroup var results: BatchResults

    func run() async throws {
        let runs = RunClient(addresses: try self.addresses())
        var run = try await runs.run(self.id)
        if run.rows != nil || self.results.path != nil {
            try self.results.check()
            while let retry = run.retriedAs { run = try await runs.run(retry) }
            return try await self.results.follow(run.id, runs, output: self.output)
        }
        // Events name a run by its whole id.
        var ended = try await self.follow(run.id, runs)
        while let next = try await runs.successor(of: ended, first: self.id) {
            ended = try await self.follow(next, runs)
        }
        try await runs.requireSuccess(of: ended)
    }

    private func follow(_ id: String, _ runs: RunClient) async throws -> RunView {
        var printer = AnswerPrinter(run: id)
        return try await runs.reportingStalls(of: id) {
            try await runs.follow(id) { kind, event, json in
                guard !self.output.isText else { return printer.receive(kind, event.withoutInterimOutput) }
                var members = try JSON.decode([String: RawJSON].self, from: json)
                members["event"] = RawJSON(.string(kind.rawValue))
                try self.output.showNext(JSON.encode(members)) {}
            }
        }
    }
}

struct RunsCancelCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "cancel", abstract: "Cancel a run and its children, or all open runs that match a filter.")
    private static let standstillMax = Duration.seconds(15)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var selection: RunSelection

    func validate() throws { try self.selection.refuseDryRunOfOne() }

    func run() async throws {
        guard let id = self.selection.id else {
            return try await self.withNode { try await self.selection.perform(.cancel, at: $0, output: self.output) }
        }
        let (run, bytes) = try await RunClient(addresses: try self.addresses()).cancel(id)
        try self.output.show(bytes) {
            let state =
                if run.waitingFor == RunView.pauseText {
                    "is canceled, and ends after 'meshnode resume'"
                } else if !run.status.isFinal {
                    "is undoing its steps, and then ends; 'meshnode runs watch \(run.id)' follows it"
                } else if run.status == .canceled { "canceled" } else { "had already \(run.status.rawValue)" }
            printLine(printable("\(run.id) \(state)"))
        }
        if self.output.isText, run.children?.canceled ?? 0 > 0, run.status.isFinal {
            try await self.withNode { await Self.followDescendants(of: run.id, $0) }
        }
        if let error = run.error, error.code == "undo_failed" {
            throw CommandFailure(printable(error.message), hint: "'meshnode runs show \(run.id)' lists the steps")
        }
        if self.output.isText, run.status == .canceled, let error = run.error { warn(raw: printable(error.message)) }
        if self.output.isText, run.status == .failed {
            warn(
                raw:
                    "It has no step left to undo, and a bulk retry may still take the run; 'meshnode runs delete' prevents that."
            )
        }
    }

    /// The cancel passes down the tree by itself. This only reports on that, for as long as the number falls.
    private static func followDescendants(of id: String, _ node: NodeAPI) async {
        var fewest = Int.max
        var since = ContinuousClock.now
        let path = NodeAPI.path(ofRun: id) + "/descendants"
        while let open = try? await node.decoded([String: Int].self, path, timeout: .seconds(60)).value["open"] {
            guard open > 0 else { return fewest == .max ? () : warn(raw: "All runs below it have ended.") }
            warn(raw: "Still stopping: \(counted(open, "run")) below it.")
            if open < fewest { (fewest, since) = (open, .now) }
            guard .now - since < Self.standstillMax, (try? await Task.sleep(for: .seconds(1))) != nil else {
                return warn(raw: "They go on stopping or undoing their steps; 'meshnode runs list --open' shows them.")
            }
        }
    }
}

struct RunsDeleteCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Delete a run that has ended, with its children, or all that match a filter.")

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup var selection: RunSelection
    @Flag(help: "Also delete the runs that continue it.") var follow = false

    func validate() throws {
        try self.selection.refuseDryRunOfOne()
        if self.follow, self.selection.id == nil { throw ValidationError("--follow needs the id of a run") }
    }

    func run() async throws {
        try await self.withNode { node in
            guard let id = self.selection.id else {
                return try await self.selection.perform(.delete, at: node, output: self.output)
            }
            _ = try await node.request("DELETE", NodeAPI.path(ofRun: id) + (self.follow ? "?follow=true" : ""))
            try self.output.show(["id": id, "change": "deleted"]) { printLine(printable("\(id) deleted")) }
        }
    }
}

/// Refuses what an unset shell variable leaves.
@Sendable func runID(_ text: String) throws -> String {
    guard !text.isEmpty else { throw ValidationError("the id of the run is empty; 'meshnode runs list' shows the ids") }
    return text
}
