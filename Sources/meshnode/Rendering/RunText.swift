internal import FoundationEssentials
internal import MeshAPI
internal import MeshAgents

/// Runs, for people.
struct RunText {
    private static let barWidth = 30

    /// Milliseconds since 1970.
    var now = Date.now.timeIntervalSince1970 * 1_000
    var width = Terminal.width
    var color = Terminal.hasColor

    func list(_ runs: [RunView]) -> String {
        var table = Table([
            .left("RUN"), .flexible("AGENT", min: 8), Table.Column.flexible("SESSION", min: 7).dispensable(1),
            .left("STATUS"),
            .right("AGE"), .right("TIME"), Table.Column.right("TOKENS").dispensable(2),
        ])
        for run in runs {
            let span = self.span(run.created, run.ended)
            table.add(
                [
                    run.id, run.agent, run.session ?? "-", run.status.rawValue,
                    Human.duration(seconds: max(0, self.now - span.lowerBound) / 1_000), Self.length(of: span),
                    Self.tokens(run.usage),
                ], styles: [3: Self.style(of: run.status)])
        }
        return table.text(width: self.width, color: self.color)
    }

    /// A summary, and the steps as a waterfall. The steps of the `children` stand below the steps that called them.
    func details(_ run: RunView, children: [String: RunView]) -> String {
        let span = self.span(run.created, run.ended)
        let status = Self.style(of: run.status).applied(to: run.status.rawValue, color: self.color)
        var fields: [(String, String?)] = [
            ("agent", run.agent), ("session", run.session), ("parent", run.parent), ("started", run.created),
            ("time", Self.length(of: span)), ("attempts", String(run.attempts)),
            ("tokens", "\(run.usage.tokensIn) in, \(run.usage.tokensOut) out"), ("waits for", run.waitingFor),
            ("input", run.input.text), ("output", run.output?.text), ("error", run.error.map { "\($0) (\($0.code))" }),
        ]
        if run.truncated == true { fields.append(("warning", "the answer was cut at the model's token limit")) }
        fields += Set(run.steps.flatMap { $0.warnings ?? [] }).sorted().map { ("warning", $0) }
        let files = run.files?.map { "\($0.name) (\($0.mediaType), \(Human.bytes($0.size)))" }
        fields.append(("files", files?.joined(separator: "\n")))
        fields.append(("sources", run.sources?.map(\.source).joined(separator: "\n")))
        fields.append(("traceback", run.error?.details?["traceback"]?.string))
        fields += run.questions.map { ("question", "\($0.id): \($0.prompt)\nexpects \($0.schema.json)") }
        for step in run.steps {
            guard let question = step.question, let answer = step.answer else { continue }
            let note = (answer.by.map { " by \($0)" } ?? "") + (answer.comment.map { ": \($0)" } ?? "")
            fields.append(("answered", "\(question.prompt)\n\(answer.input.json)\(note)"))
        }
        var lines = ["run        \(printable(run.id))", "status     \(status)"]
        for case (let name, let value?) in fields {
            let shown = value.count > 2_000 ? value.prefix(2_000) + "… (-o json shows all)" : value[...]
            let indented = printableText(String(shown)).replacing("\n", with: "\n" + String(repeating: " ", count: 11))
            lines.append(name + String(repeating: " ", count: 11 - name.count) + indented)
        }
        guard !run.steps.isEmpty else { return lines.joined(separator: "\n") }
        var table = Table([
            .flexible("STEP", min: 16), .flexible("NODE", min: 5), .right("START"), .right("TIME"), .right("TOKENS"),
            Table.Column.left("").dispensable(1),
        ])
        var errors: [String] = []
        func add(_ steps: [StepView], depth: Int) {
            for step in steps {
                let own = self.span(step.started, step.ended)
                let name =
                    String(repeating: "  ", count: depth) + step.key
                    + (step.name.map { step.key.contains($0 + "#") ? "" : " " + $0 } ?? "")
                table.add(
                    [
                        name, step.node, "+" + Self.length(of: min(span.lowerBound, own.lowerBound)...own.lowerBound),
                        Self.length(of: own) + (step.ended == nil ? "…" : ""), Self.tokens(step.usage),
                        Self.bar(own, in: span),
                    ], styles: [5: step.error != nil ? .bad : step.ended == nil ? .warning : .good])
                if let error = step.error, error != run.error { errors.append(printable("\(step.key): \(error)")) }
                if let child = step.child.flatMap({ children[$0] }) { add(child.steps, depth: depth + 1) }
            }
        }
        add(run.steps, depth: 0)
        lines += ["", table.text(width: self.width, color: self.color)] + (errors.isEmpty ? [] : [""] + errors)
        return lines.joined(separator: "\n")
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

    private static func tokens(_ usage: Usage) -> String {
        usage == Usage() ? "-" : "\(usage.tokensIn)+\(usage.tokensOut)"
    }

    private static func style(of status: RunStatus) -> Style {
        switch status {
        case .completed: .good
        case .failed: .bad
        case .canceled: .faint
        case .pending, .running, .inputRequired: .warning
        }
    }
}
