internal import ArgumentParser
internal import FoundationEssentials
internal import MeshAPI
internal import MeshClient
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshServices
internal import MeshSupport

/// Shows a batch's progress until it ends, and writes its results.
struct BatchResults: ParsableArguments {
    @Option(
        name: .customLong("output"),
        help: ArgumentHelp(
            "The file for a batch's results: JSON Lines, or CSV if its name ends in .csv.", valueName: "FILE"),
        completion: .file())
    var path: String?

    private var file: String? { self.path == "-" ? nil : self.path }

    func check(besides inputs: [String] = []) throws {
        guard let file = self.file else { return }
        guard !file.isEmpty,
            ![".xlsx", ".xls", ".ods", ".tsv", ".yaml", ".yml"].contains(where: file.lowercased().hasSuffix)
        else {
            throw CommandFailure(
                "--output writes JSON Lines or CSV", hint: "end the name with .jsonl or .csv", status: .usage)
        }
        try EvalCommand.check(reports: [file], besides: inputs)
        // `runs watch` does not know which file was the input.
        guard inputs.isEmpty, [".csv", ".jsonl", ".json"].contains(where: file.lowercased().hasSuffix),
            let old = FileManager.default.contents(atPath: file)?.prefix(32), !old.isEmpty,
            !["\u{FEFF}index,input,status", "\u{FEFF}index,file,input", "{\"index\":0,"].contains(where: {
                old.starts(with: $0.utf8)
            })
        else { return }
        throw CommandFailure(
            "\(file) exists, and has no results of a batch", hint: "choose another name", status: .usage)
    }

    /// Throws unless every row has completed.
    func follow(_ id: String, _ runs: RunClient, output: OutputOptions) async throws {
        var rows = [JSONValue]()
        var ended = RunView?.none
        var bar = BatchBar()
        var lastContact = ContinuousClock.now
        while ended == nil {
            do {
                try await runs.ask { node in
                    rows = []
                    try await node.follow(NodeAPI.path(ofRun: id) + "/rows") { event in
                        lastContact = .now
                        if event.kind == "progress" { bar.draw(try JSON.decode(from: event.data)) }
                        if event.kind == "row" { rows.append(try JSON.decode(from: event.data)) }
                        if event.kind == "done" { ended = try JSON.decode(from: event.data) }
                    }
                }
            } catch let failure as CommandFailure where failure.isAbsence || failure.code == .unavailable {}
            guard ended != nil || .now - lastContact < RunClient.outageMax else {
                throw CommandFailure(
                    "no node answers", hint: "the batch goes on: 'meshnode runs watch \(id) --output FILE' follows it",
                    status: .unreachable)
            }
            if ended == nil { try await Task.sleep(for: .milliseconds(500)) }
        }
        bar.finish()
        if let file = self.file {
            try EvalCommand.write(
                file.lowercased().hasSuffix(".csv") ? Self.csv(rows) : rows.map { $0.json + "\n" }.joined(), to: file)
            try output.show(ended) {}
        } else {
            for row in rows { try output.showNext(JSON.encode(row)) { printLine(row.json) } }
        }
        let failed = rows.enumerated().filter { $1["status"] == "failed" }
        for (index, row) in failed.prefix(3) {
            warn(raw: printable("index \(index): \((row["error"]?["message"]?.text ?? "").prefix(200))"))
        }
        if failed.count > 3 { warn(raw: "and \(failed.count - 3) more; the results have each error") }
        if let ended, ended.status == .canceled {
            warn(raw: "The results so far are written. 'meshnode runs retry \(ended.id)' runs the remaining rows.")
        }
        if let failure: CommandFailure = ended?.failure { throw failure }
    }

    /// Each field of the inputs and outputs also gets a column. The byte order mark tells Excel the encoding.
    private static func csv(_ rows: [JSONValue]) -> String {
        var seen: Set<[String]> = []
        let fields = ["input", "output"].flatMap { part in
            rows.flatMap { $0[part]?.object?.keys ?? [] }.map { [part, $0] }.filter { seen.insert($0).inserted }.prefix(
                100)
        }
        let paths = (rows.first?.object?.keys ?? []).map { [$0] } + fields
        let columns = paths.map { $0.count == 1 ? $0[0] : EvalReport.cell($0.joined(separator: ".")) }
        let lines = rows.map { row in
            paths.map { path -> String in
                let value = (path == ["error"] ? ["error", "message"] : path).reduce(row) { $0[$1] ?? .null }
                return value == .null ? "" : value.double != nil ? value.json : EvalReport.cell(value.text)
            }
        }
        return "\u{FEFF}" + ([columns] + lines).map { $0.joined(separator: ",") + "\r\n" }.joined()
    }
}

/// Counts, cost and the time left. Without a terminal it prints a line every ten seconds.
private struct BatchBar {
    /// The latest changes, so that an outage soon stops counting.
    private var samples: [(done: Int, time: ContinuousClock.Instant)] = []
    private var printed = ContinuousClock.now
    private var (text, hasExplained) = ("", false)

    mutating func draw(_ progress: BatchReport.Progress) {
        let bar = ProgressBar(
            total: progress.total, done: progress.completed + progress.failed, failed: progress.failed)
        if self.samples.last?.done != bar.done {
            self.samples = self.samples.suffix(max(5, min(bar.total / 10, 120))) + [(bar.done, .now)]
        }
        let first = self.samples[0]
        self.text = bar.text + (RunText.cost(progress.usage, unpriced: progress.unpriced).map { ", cost \($0)" } ?? "")
        let left =
            (ContinuousClock.now - first.time).inSeconds * Double(bar.total - bar.done) / Double(bar.done - first.done)
        let line = self.text + (left.isFinite ? ", \(Human.duration(seconds: left.rounded(.up))) left" : "")
        let isDue = .now - self.printed >= .seconds(ProgressBar.isShown ? 60 : 10)
        if progress.waiting == nil ? isDue && !ProgressBar.isShown : isDue || !self.hasExplained {
            ProgressBar.show("")
            warn(raw: printable(line + (progress.waiting.map { "; " + $0 } ?? "")))
            self.printed = .now
            self.hasExplained = progress.waiting != nil
        }
        ProgressBar.show(line)
    }

    func finish() {
        ProgressBar.show("")
        warn(raw: self.text)
    }
}
