internal import FoundationEssentials
internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

/// Runs, for people.
struct RunText {
    private static let barWidth = 30
    private static let filesMax = 10

    /// Milliseconds since 1970.
    var now = Date.now.timeIntervalSince1970 * 1_000
    var width = Terminal.width
    var color = Terminal.hasColor

    func list(_ runs: [RunView]) -> String {
        let hasVersions = runs.contains { $0.deploy ?? $0.version != nil }
        let hasLabels = runs.contains { $0.labels?.isEmpty == false }
        var columns: [Table.Column] = [
            .left("RUN"), .flexible("AGENT", min: 8), Table.Column.flexible("SESSION", min: 7).dispensable(1),
            .left("STATUS"),
            .right("AGE"), .right("TIME"), Table.Column.right("TOKENS").dispensable(2),
        ]
        let summaries = runs.map {
            [$0.children?.ifAny?.description, $0.progress?.text.clipped(to: 60)].compactMap(\.self)
        }
        let hasProgress = !summaries.joined().isEmpty
        if hasVersions { columns.append(Table.Column.flexible("VERSION", min: 7).dispensable(4)) }
        if hasLabels { columns.append(Table.Column.flexible("LABELS", min: 12).dispensable(3)) }
        if hasProgress { columns.append(.flexible("PROGRESS", min: 10)) }
        var table = Table(columns)
        for (run, summary) in zip(runs, summaries) {
            let span = self.span(run.created, run.ended)
            var cells = [
                run.id, run.agent, run.session ?? "-", Self.condition(of: run) ?? run.status.rawValue,
                Human.duration(seconds: max(0, self.now - span.lowerBound) / 1_000), Self.length(of: span),
                Self.tokens(run.usage),
            ]
            if hasVersions { cells.append(run.deploy ?? run.version ?? "-") }
            if hasLabels { cells.append(Human.labels(run.labels ?? [:])) }
            if hasProgress { cells.append(Human.text(summary.joined(separator: "; "))) }
            table.add(cells, styles: [3: Self.style(of: run)])
        }
        return table.text(width: self.width, color: self.color)
    }

    /// A summary, and the steps as a waterfall. The steps of the `children` stand below the steps that called them.
    func details(_ run: RunView, children: [String: RunView], models: [String] = []) -> String {
        let span = self.span(run.created, run.ended)
        let condition = Self.condition(of: run).map { " (\($0))" } ?? ""
        let status = Self.style(of: run).applied(to: run.status.rawValue + condition, color: self.color)
        var fields: [(String, String?)] = [
            ("agent", run.agent), ("session", run.session), ("parent", run.parent), ("started", run.created),
            ("time", Self.length(of: span)), ("attempts", String(run.attempts)),
            ("tokens", "\(run.usage.tokensIn) in, \(run.usage.tokensOut) out"),
            ("cost", Self.cost(run.usage, unpriced: run.unpriced)),
            ("models", models.isEmpty ? nil : models.joined(separator: ", ")),
            ("progress", run.progress?.text), ("children", run.children?.ifAny?.summary(of: run.id)),
            ("waits for", run.stalled == nil ? run.waitingFor : nil),
            ("input", run.input.text), ("output", run.output?.text), ("error", run.error.map { "\($0) (\($0.code))" }),
        ]
        fields.insert(contentsOf: Self.provenance(of: run), at: 1)
        fields.insert(contentsOf: Self.stalls(of: run, children: children), at: 0)
        if run.truncated == true { fields.append(("warning", "the answer was cut at the model's token limit")) }
        fields += (run.warnings ?? []).map { ("warning", $0.message) }
        for child in children.values.sorted(by: { $0.id < $1.id }) {
            fields += (child.warnings ?? []).map { ("warning", "child \(child.id.prefix(12)): \($0.message)") }
        }
        let ofSteps = Set(run.steps.flatMap { $0.warnings ?? [] }).subtracting((run.warnings ?? []).map(\.message))
        fields += ofSteps.sorted().map { ("warning", $0) }
        fields += NetworkText.fields(of: run, children: children)
        let files = run.files?.map { "\($0.name) (\($0.mediaType), \(Human.bytes($0.size)))" }
        let moreFiles = files.flatMap { files in
            let rest = "-o json lists them, and 'meshnode files diff --run \(run.id)' shows the changes"
            return files.count > Self.filesMax ? ["and \(files.count - Self.filesMax) more; \(rest)"] : nil
        }
        fields.append(("files", files.map { ($0.prefix(Self.filesMax) + (moreFiles ?? [])).joined(separator: "\n") }))
        fields.append(("sources", run.sources?.map(\.source).joined(separator: "\n")))
        fields.append(("traceback", run.error?.details?["traceback"]?.string))
        for question in run.questions {
            fields.append(("question", "\(question.id): \(question.prompt)\nexpects \(question.schema.json)"))
            fields.append(("may answer", question.restriction))
        }
        for step in run.steps {
            guard let question = step.question, let answer = step.answer else { continue }
            let credential = answer.credential.flatMap { $0 == answer.by ? nil : " with the credential \($0)" } ?? ""
            let note = (answer.by.map { " by \($0)" } ?? "") + credential + (answer.comment.map { ": \($0)" } ?? "")
            fields.append(("answered", "\(question.prompt)\n\(answer.input.json)\(note)"))
        }
        var lines = ["run        \(printable(run.id))", "status     \(status)"]
        for case (let name, let value?) in fields {
            let shown = value.count > 2_000 ? value.prefix(2_000) + "… (-o json shows all)" : value[...]
            let indented = printableText(String(shown)).replacing("\n", with: "\n" + String(repeating: " ", count: 11))
            lines.append(name + String(repeating: " ", count: 11 - name.count) + indented)
        }
        guard run.steps.contains(where: Self.isShown) else { return lines.joined(separator: "\n") }
        let hasChildren = run.steps.contains { $0.child != nil }
        let columns: [Table.Column] = [
            .flexible("STEP", min: 16), .flexible("NODE", min: 5), .right("START"), .right("TIME"), .right("TOKENS"),
            Table.Column.left("").dispensable(1),
        ]
        var table = Table(columns + (hasChildren ? [.left("CHILD")] : []))
        var errors: [String] = []
        func add(_ steps: [StepView], depth: Int) {
            for step in steps where Self.isShown(step) {
                let outcome = step.error.map { StepOutcome(errorCode: $0.code) }
                let own = self.span(step.started, step.ended)
                let name =
                    String(repeating: "  ", count: depth) + step.key
                    + (step.name.map { step.key.contains($0 + "#") ? "" : " " + $0 } ?? "")
                    + (step.copied == true ? " (copied)" : "")
                // A prefix works wherever an id does.
                let childID: [String] = hasChildren ? [String(step.child?.prefix(12) ?? "")] : []
                table.add(
                    [
                        name, step.node, "+" + Self.length(of: min(span.lowerBound, own.lowerBound)...own.lowerBound),
                        Self.length(of: own) + (step.ended == nil ? "…" : ""), Self.tokens(step.usage),
                        Self.bar(own, in: span),
                    ] + childID, styles: [5: outcome?.style ?? (step.ended == nil ? .warning : .good)])
                if let error = step.error, error != run.error {
                    errors.append(printable("\(step.key): " + (error.code == "canceled" ? "canceled" : "\(error)")))
                }
                if let child = step.child.flatMap({ children[$0] }) { add(child.steps, depth: depth + 1) }
            }
        }
        add(run.steps, depth: 0)
        lines += ["", table.text(width: self.width, color: self.color)] + (errors.isEmpty ? [] : [""] + errors)
        return lines.joined(separator: "\n")
    }

    /// The code has not taken the steps that note a timeout, or that carry its chunks and progress.
    private static func isShown(_ step: StepView) -> Bool {
        !["timeout", "body"].contains(step.kind) || step.usage != Usage()
    }

    /// What its status does not say.
    private static func condition(of run: RunView) -> String? {
        run.stalled != nil ? "stalled" : run.undoing == true && !run.status.isFinal ? "undoing" : nil
    }

    private static func provenance(of run: RunView) -> [(String, String?)] {
        [
            ("deploy", run.deploy),
            ("version", run.version), ("labels", run.labels.flatMap { $0.isEmpty ? nil : Human.labels($0) }),
            ("priority", run.priority.flatMap { $0 == 0 ? nil : String($0) }), ("user", run.user),
            ("fork of", run.forkedFrom), ("retried as", run.retriedAs), ("continues", run.continuedFrom),
            ("next run", run.continuedAs), ("joined", run.joined), ("actor", run.actor),
        ]
    }

    private static func stalls(of run: RunView, children: [String: RunView]) -> [(String, String?)] {
        let own = run.stalled.map {
            ($0.step.map { "at \($0): " } ?? "") + ([$0.reason] + run.stallLines).joined(separator: "\n")
        }
        let others = children.values.sorted { $0.id < $1.id }.compactMap(\.stallNotice)
        return [("stalled", own)] + others.map { ("child", $0) }
    }

    /// What has not ended lasts until now. The clocks of nodes differ, so an end may be before its start.
    private func span(_ start: String, _ end: String?) -> ClosedRange<Double> {
        let format = Date.ISO8601FormatStyle(includingFractionalSeconds: true)
        let times = [start, end].map {
            $0.flatMap { try? format.parse($0) }.map { ($0.timeIntervalSince1970 * 1_000).rounded() } ?? self.now
        }
        return times[0]...max(times[0], times[1])
    }

    private static func length(of span: ClosedRange<Double>) -> String {
        let length = span.upperBound - span.lowerBound
        if length < 1_000 { return "\(Int(length))ms" }
        return length < 60_000 ? Human.milliseconds(length) : Human.duration(seconds: length / 1_000)
    }

    private static func bar(_ span: ClosedRange<Double>, in whole: ClosedRange<Double>) -> String {
        func column(_ time: Double) -> Int {
            let share = (time - whole.lowerBound) / max(1, whole.upperBound - whole.lowerBound)
            return Int((min(max(share, 0), 1) * Double(Self.barWidth)).rounded())
        }
        let first = min(column(span.lowerBound), Self.barWidth - 1)
        let last = max(column(span.upperBound), first + 1)
        return String((0..<Self.barWidth).map { (first..<last).contains($0) ? "█" : "·" })
    }

    /// Nil if no model had a price.
    static func cost(_ usage: Usage, unpriced: Bool?) -> String? {
        let known = usage.cost > 0 ? EvalReport.cost(usage) : nil
        return unpriced == true ? (known.map { "\($0) + unknown" } ?? "unknown") : known
    }

    private static func tokens(_ usage: Usage) -> String {
        usage == Usage() ? "-" : "\(usage.tokensIn)+\(usage.tokensOut)"
    }

    private static func style(of run: RunView) -> Style {
        switch run.status {
        case .completed: run.children?.failed ?? 0 > 0 ? .warning : .good
        case .failed: .bad
        case .canceled: .faint
        case .pending, .running, .inputRequired: run.stalled == nil ? .warning : .bad
        }
    }
}

extension ChildCounts {
    func summary(of run: String) -> String {
        "\(self)" + (self.failed > 0 ? "; see 'meshnode runs list --parent \(run.prefix(12)) --status failed'" : "")
    }
}
