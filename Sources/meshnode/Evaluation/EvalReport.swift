internal import MeshAPI
internal import MeshAgents
internal import MeshCore
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// How one case went with one subject.
struct EvalResult: Encodable, Sendable {
    var passed: Bool
    var failures: [String]
    var differences: [CaseVerdict.Difference]
    @Nullable var output: JSONValue?
    var tools: [String]
    /// The agent's run, or the case's own if the agent's has not begun.
    var run: String
    /// With the judge's.
    var usage: Usage
    var seconds: Double

    init(_ run: RunView, seconds: Double) {
        let judged = run.status == .completed ? try? JSON.decode(CaseVerdict.self, from: JSON.encode(run.output)) : nil
        let verdict = judged ?? CaseVerdict(failure: run.error?.message ?? "the run was canceled")
        self.passed = verdict.passed
        self.failures = verdict.failures
        self.differences = verdict.differences
        self._output = Nullable(wrappedValue: verdict.output)
        self.tools = verdict.tools
        self.run = verdict.run ?? run.steps.first?.child ?? run.id
        self.usage = run.usage
        self.seconds = (seconds * 1_000).rounded() / 1_000
    }

    /// The failures, and the differences that were allowed.
    var reasons: [String] { self.failures + self.differences.map(\.message).filter { !self.failures.contains($0) } }
}

/// The results of `eval`, as `-o json` prints them.
struct EvalReport: Encodable {
    struct Summary: Encodable {
        var agent: String
        var passed: Int
        var failed: Int
        /// Not finished when the evaluation stopped.
        var skipped: Int
        var usage: Usage
    }

    struct Case: Encodable {
        var name: String
        var line: Int
        var input: JSONValue
        /// One for each summary; null if it was skipped.
        var results: [EvalResult?]
    }

    /// Whether every case has passed with the first subject.
    let passed: Bool
    /// Selects its runs.
    let label: String
    let file: String
    let seconds: Double
    let summaries: [Summary]
    let cases: [Case]

    init(
        label: String, file: String, seconds: Double, subjects: [String], cases: [CaseFile.Case],
        results: [[EvalResult?]]
    ) {
        self.label = label
        self.file = file
        self.seconds = (seconds * 1_000).rounded() / 1_000
        self.cases = zip(cases, results).map {
            Case(name: $0.name, line: $0.line, input: $0.json["input"] ?? .null, results: $1)
        }
        self.summaries = subjects.enumerated().map { column, title in
            let ended = results.compactMap { $0[column] }
            return Summary(
                agent: title, passed: ended.count(where: \.passed), failed: ended.count { !$0.passed },
                skipped: cases.count - ended.count, usage: ended.reduce(Usage()) { $0 + $1.usage })
        }
        self.passed = self.summaries[0].passed == cases.count
    }
}

// MARK: Text

extension EvalReport {
    private static let outputLength = 300

    func text(width: Int?, color: Bool) -> String {
        let reasons = self.cases.flatMap { test in
            zip(self.summaries, test.results).compactMap { summary, result -> String? in
                guard let result, !result.reasons.isEmpty else { return nil }
                let side = self.summaries.count > 1 ? " with \(summary.agent)" : ""
                let output = result.passed ? nil : result.output.map { "output: \(Self.clipped($0.json))" }
                let lines = ["\(test.name) (line \(test.line))\(side), run \(result.run.prefix(12))"] + result.reasons
                return (lines + [output].compactMap(\.self)).map(printable).joined(separator: "\n  ")
            }
        }
        return ([self.table.text(width: width, color: color)] + reasons + [self.totals]).joined(separator: "\n\n")
    }

    private var table: Table {
        let compares = self.summaries.count > 1
        let sides =
            compares ? self.summaries.map { Table.Column.flexible(printable($0.agent), min: 7) } : [.left("RESULT")]
        var table = Table(
            [.flexible("CASE", min: 16)] + sides + (compares ? [.left("CHANGE")] : []) + [
                Table.Column.right("TIME").dispensable(1), Table.Column.right("TOKENS").dispensable(2), .right("COST"),
                Table.Column.left("RUN").dispensable(3),
            ])
        for test in self.cases {
            let words = test.results.map { $0.map { $0.passed ? "pass" : "FAIL" } ?? "skipped" }
            var styles: [Int: Style] = [:]
            for (index, result) in test.results.enumerated() {
                styles[index + 1] = result.map { $0.passed ? .good : .bad }
            }
            func each(_ cell: (EvalResult) -> String) -> String {
                test.results.map { $0.map(cell) ?? "-" }.joined(separator: " / ")
            }
            let figures = [
                each { Human.milliseconds($0.seconds * 1_000) },
                each { String($0.usage.tokensIn + $0.usage.tokensOut) },
                each { Self.cost($0.usage) }, test.results[0].map { String($0.run.prefix(12)) } ?? "-",
            ]
            table.add([test.name] + words + (compares ? [test.change] : []) + figures, styles: styles)
        }
        return table
    }

    private var totals: String {
        let lines = self.summaries.map { summary in
            let skipped = summary.skipped > 0 ? ", \(summary.skipped) skipped" : ""
            let tokens = counted(summary.usage.tokensIn + summary.usage.tokensOut, "token")
            let cost = summary.usage.cost > 0 ? ", cost \(Self.cost(summary.usage))" : ""
            return
                "\(summary.agent): \(summary.passed) of \(counted(self.cases.count, "case")) passed\(skipped), \(tokens)\(cost)"
        }
        let changes = ["fixed", "broken"].map { word in "\(self.cases.count { $0.change == word }) \(word)" }
        let comparison = self.summaries.dropFirst().map { "against \($0.agent): \(changes.joined(separator: ", "))" }
        let last =
            "took \(Human.milliseconds(self.seconds * 1_000)); 'meshnode runs list --label \(self.label)' lists the runs"
        return (lines + comparison + [last]).map(printable).joined(separator: "\n")
    }

    private static func clipped(_ text: String) -> String {
        text.count > Self.outputLength ? text.prefix(Self.outputLength) + "..." : text
    }

    /// Prices have no currency.
    static func cost(_ usage: Usage) -> String {
        let (digits, unit) = usage.cost < 0.001 ? (6, 1_000_000) : (4, 10_000)
        guard usage.cost > 0, let units = Int(exactly: (usage.cost * Double(unit)).rounded()) else { return "-" }
        return "\(units / unit).\(padded(units % unit, to: digits))"
    }
}

extension EvalReport.Case {
    /// From the second subject to the first.
    fileprivate var change: String {
        guard self.results.count > 1, let new = self.results[0], let old = self.results[1] else { return "" }
        if new.passed != old.passed { return new.passed ? "fixed" : "broken" }
        return new.tools != old.tools ? "other tools" : new.output != old.output ? "other output" : ""
    }
}
