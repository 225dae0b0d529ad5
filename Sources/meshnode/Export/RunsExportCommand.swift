internal import ArgumentParser
internal import MeshAPI
internal import MeshClient
internal import MeshEngine
internal import MeshRuns

struct RunsExportCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Write the runs that have ended as JSON Lines, each with all of its steps.",
        discussion: """
            With --output, the same command later adds the runs that the file lacks, also those that were still open. \
            It keeps its place in FILE.cursor. The file may be moved away between two exports.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @OptionGroup(title: "Filter") var filter: RunFilterOptions
    @Option(
        name: .customLong("output"),
        help: ArgumentHelp("The file to add to; by default standard output.", valueName: "FILE"),
        completion: .file())
    var path: String?

    func validate() throws {
        guard self.filter.search == nil, !self.filter.stalled else {
            throw ValidationError(
                "an export cannot follow --search or --stalled; select by agent, label, status or time")
        }
        if let status = self.filter.status, RunStatus(rawValue: status)?.isFinal != true {
            throw ValidationError("only runs that have ended are exported: --status is completed, failed or canceled")
        }
        if self.filter.parameters.contains(where: \.value.isEmpty) || self.path?.isEmpty == true {
            throw ValidationError("an option is empty; give it a value")
        }
        if self.output.format == .yaml { throw ValidationError("an export is JSON Lines; leave out --format") }
    }

    func run() async throws {
        let file = try self.path.flatMap { $0 == "-" ? nil : try ExportFile($0, filter: self.filter.description) }
        let result: RunExport.Outcome
        do {
            result = try await self.withNode {
                try await RunExport(filter: self.filter, file: file, node: $0).perform()
            }
        } catch {
            try? file?.finish()
            throw error
        }
        try file?.finish()
        if file.map({ $0.cursor.newest == 0 }) ?? (result.exported + result.open == 0) {
            warn("no run matches; check the filter, and note that only an observer or an admin sees the runs of others")
        }
        if let file { try self.show(result, of: file) }
        guard result.gone > 0 || result.late == true else { return }
        let loss: String =
            result.gone > 0
            ? "\(counted(result.gone, "run was", "runs were")) deleted before the export"
            : "the last export is older than the retention, so runs that have expired since may be missing"
        throw CommandFailure(loss, hint: "all others were exported; export more often than runs expire")
    }

    private func show(_ result: RunExport.Outcome, of file: ExportFile) throws {
        try self.output.show(result) {
            let open =
                result.open == 0
                ? "" : "; \(counted(result.open, "open run is", "open runs are")) left for the next export"
            printLine(printable("added \(counted(result.exported, "run")) to \(file.path)\(open)"))
        }
    }
}

extension RunFilterOptions {
    /// Equal for equal options, also if they name a duration.
    fileprivate var description: String {
        let times = [("since", self.since), ("until", self.until)].compactMap { name, text in
            text.map { (name: name, value: $0) }
        }
        return (self.parameters.filter { !["since", "until"].contains($0.name) } + times).map {
            "\($0.name)=\($0.value)"
        }
        .sorted().joined(separator: " ")
    }
}
