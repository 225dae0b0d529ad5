internal import ArgumentParser
internal import FoundationEssentials
internal import Glibc
internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshDocuments
internal import MeshServices

struct EvalCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "eval", abstract: "Run an agent over a file of cases, and check its answers.",
        discussion: """
            A case is a line such as {"input": "Where is order 7?", "expect": {"contains": "shipped", "tools": \
            ["order_status"]}}. 'expect' also takes equals, matches, schema, judge and similar. The file may also be YAML \
            or CSV. Tools execute, unless the case has recorded results: 'meshnode runs cases' makes such cases of stored \
            runs. Exits with 0 if all cases pass with AGENT, with 1 if one fails, and with 2 for a mistake in the file.
            """)

    @OptionGroup var client: ClientOptions
    @OptionGroup var directory: DataDirectoryOptions
    @Argument(
        help: "The name of an agent or flow, NAME@VERSION of its workers, or a YAML file that need not be applied.",
        completion: .agents)
    var agent: String
    @Argument(help: "The cases, as JSON Lines, YAML or CSV; - reads standard input.", completion: .file()) var file:
        String
    @Option(help: ArgumentHelp("Also run the cases with this agent, version or file, and compare.", valueName: "AGENT"))
    var against: String?
    @Option(help: ArgumentHelp("How many runs at once, at most 64.", valueName: "N")) var parallel = 4
    @Option(help: ArgumentHelp("A case fails after this time.", valueName: "DURATION")) var timeout = "5m"
    @Option(
        help: ArgumentHelp(
            "For judge and similar: an agent whose models to use, a served model, or PROVIDER:MODEL; default AGENT.",
            valueName: "MODEL"))
    var judge: String?
    @Flag(help: "Execute all tools, and use only the recorded answers and signals.") var live = false
    @Option(
        help: ArgumentHelp("Execute this tool or step in spite of a recording; may be repeated.", valueName: "NAME"))
    var liveTool: [String] = []
    @Flag(help: "Report the calls that differ from a recording, but let their case pass.") var allowChangedCalls = false
    @Option(help: ArgumentHelp("Give the runs this label; may be repeated.", valueName: "NAME=VALUE"))
    var label: [String] = []
    @Option(help: ArgumentHelp("Also write the results as JUnit XML.", valueName: "FILE")) var junit: String?
    @Option(help: ArgumentHelp("Also write the results as CSV.", valueName: "FILE")) var csv: String?
    @OptionGroup var text: EncodingOption

    func validate() throws {
        guard 1...64 ~= self.parallel else { throw ValidationError("--parallel is a whole number from 1 to 64") }
        guard ![self.agent, self.file, self.against, self.judge, self.junit, self.csv].contains("") else {
            throw ValidationError("an argument is empty; give it a value")
        }
        _ = try (runLabels(self.label), self.caseTimeout())
    }

    private func caseTimeout() throws -> Duration {
        guard let timeout = try? Duration(parsing: self.timeout), EvaluationOptions.timeouts.contains(timeout) else {
            throw ValidationError("--timeout is a duration from 1s to 24h, such as 90s")
        }
        return timeout
    }

    func run() async throws {
        let cases = try self.cases()
        try Self.check(reports: [self.junit, self.csv], besides: [self.file, self.agent, self.against])
        let client = RunClient(addresses: try self.addresses())
        var subjects: [EvalSubject] = []
        for name in [self.agent, self.against].compactMap(\.self) {
            subjects.append(try await EvalSubject(name, client))
        }
        let id = String(UUID().uuidString.lowercased().prefix(8))
        var labels = try runLabels(self.label)
        labels["eval"] = labels["eval"] ?? id
        var options: [String: JSONValue] = [
            "labels": .object(labels.mapValues(JSONValue.string)), "timeout": .string(self.timeout),
            "live": .bool(self.live), "live_tools": .array(self.liveTool.map(JSONValue.string)),
            "allow_changed_calls": .bool(self.allowChangedCalls),
        ]
        // Two agents get the same judge.
        let shared = subjects.count > 1 ? subjects.first(where: \.hasAppliedModel)?.agent : nil
        options["judge"] = (self.judge ?? shared).map(JSONValue.string)
        let runner = EvalRunner(
            client: client, subjects: subjects, cases: cases, options: options, timeout: try self.caseTimeout())
        try await runner.check(file: self.fileName)
        let since = ContinuousClock.now
        let (results, stop) = await runner.run(parallel: self.parallel)
        let report = EvalReport(
            label: "eval=\(labels["eval"] ?? id)", file: self.file, seconds: (.now - since) / .seconds(1),
            subjects: subjects.map(\.title), cases: cases, results: results)
        if let path = self.junit { try Self.write(report.junit, to: path) }
        if let path = self.csv { try Self.write(report.csv, to: path) }
        try self.output.show(report) { printLine(report.text(width: Terminal.width, color: Terminal.hasColor)) }
        if let stop { throw stop }
        self.warnAboutUnusedLiveTools(in: cases, results)
        guard report.passed else { throw ExitCode(ExitStatus.failed.rawValue) }
    }

    private var fileName: String { self.file == "-" ? "standard input" : self.file }

    /// A misspelled name would otherwise pass for a test of the real tool.
    private func warnAboutUnusedLiveTools(in cases: [CaseFile.Case], _ results: [[EvalResult?]]) {
        let recorded = cases.flatMap { $0.json["recorded"]?.array ?? [] }.compactMap { $0["tool"]?.string }
        let known = Set(recorded + results.joined().flatMap { $0?.tools ?? [] })
        for name in self.liveTool where !known.contains(name) {
            let guess = nearest(to: name, among: known.sorted()).map { "; did you mean '\($0)'?" } ?? ""
            warn(printable("--live-tool: no case has called a tool '\(name)'\(guess)"))
        }
    }

    private func cases() throws -> [CaseFile.Case] {
        let exists = FileManager.default.fileExists(atPath:)
        if self.file != "-", !self.file.contains("."), !exists(self.file), exists(self.agent) {
            throw CommandFailure(
                "there is no file \(self.file)", hint: "the agent comes first, and then the cases", status: .usage)
        }
        let bytes = try readInput(self.file, limit: CaseFile.bytesMax, fix: "split the file")
        do {
            return try CaseFile(bytes, name: self.file, encoding: self.text.encoding).cases
        } catch {
            let texts = error.all.map { "\(self.fileName): \($0.text(withOption: "--encoding"))" }
            throw CommandFailure(texts.joined(separator: "\n  "), status: .usage)
        }
    }

    /// Before the runs cost anything.
    static func check(reports: [String?], besides inputs: [String?]) throws {
        func resolved(_ path: String) -> String { URL(fileURLWithPath: path).resolvingSymlinksInPath().path }
        var taken = inputs.compactMap(\.self).filter { unsafe access($0, F_OK) == 0 }
            .map(resolved)
        for path in reports.compactMap(\.self) {
            guard !taken.contains(resolved(path)) else {
                throw CommandFailure(
                    "the command uses \(path) twice", hint: "give the report another name", status: .usage)
            }
            taken.append(resolved(path))
            let directory = URL(fileURLWithPath: path).deletingLastPathComponent().path
            try? FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
            guard unsafe access(path + "/", F_OK) != 0,
                unsafe access(access(path, F_OK) == 0 ? path : directory + "/", W_OK) == 0
            else {
                throw CommandFailure(
                    "cannot write \(path)", hint: "name a file in a writable directory", status: .usage)
            }
        }
    }

    static func write(_ text: String, to path: String) throws {
        do { try Data(text.utf8).write(to: URL(fileURLWithPath: path)) } catch {
            let code = ((error as? CocoaError)?.underlying as? POSIXError)?.code.rawValue
            let reason = code.map { unsafe String(cString: strerror($0)) } ?? plainText(of: error)
            throw CommandFailure("cannot write \(path): \(reason)")
        }
    }
}
