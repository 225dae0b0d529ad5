internal import MeshAPI
internal import MeshJournal
internal import MeshRuns
internal import MeshServices

/// The input and output of steps, for people.
enum StepText {
    private static let shortCharactersMax = 200
    private static let stepsMax = 100

    /// What tools got and returned, what guardrails decided and which tries failed, shortened. Nil if there is none.
    static func summary(of steps: [StepDetail], run: String) -> String? {
        let models = Set(steps.filter { $0.step.kind == "model" }.map(\.step.key))
        let blocks = steps.compactMap { detail -> String? in
            let step = detail.step
            var fields: [(String, String)] = []
            // An agent that is a tool has a key below its model step.
            let isCall =
                step.kind == "agent"
                && step.key.lastIndex(of: "/").map { models.contains(String(step.key[..<$0])) } == true
            if detail.isRecorded,
                ["tool", "actor"].contains(step.kind) || isCall || step.kind == "step" && detail.input != .null
            {
                if let preview = detail.preview { fields.append(("arguments", preview)) }
                if step.ended != nil, step.error == nil { fields.append(("result", detail.output.text)) }
            } else if let preview = detail.preview, let label = self.label(ofPreview: detail) {
                fields.append((label, preview))
            } else if step.kind == "guardrail", let reason = detail.output["reason"]?.string {
                fields.append((detail.output["action"]?.text ?? "", reason))
            }
            if !detail.sources.isEmpty {
                fields.append(("sources", detail.sources.map(\.source).joined(separator: ", ")))
            }
            let own = detail.tries.filter { $0.step == step.key }
            if own.count > 1, step.kind != "body" {
                fields += own.suffix(5).compactMap {
                    $0.error.map { (StepOutcome(errorCode: $0.code).rawValue, $0.message) }
                }
                if let model = detail.model { fields.append(("answered", model)) }
            }
            guard !fields.isEmpty else { return nil }
            let lines = fields.map { "  " + self.label($0) + self.shortened($1) }
            return ([self.title(of: step)] + lines).joined(separator: "\n")
        }
        guard !blocks.isEmpty else { return nil }
        // The end of a long run says most about what it is doing.
        let rest = blocks.count > self.stepsMax ? "\(blocks.count - self.stepsMax) earlier steps are left out. " : ""
        let hint = "\(rest)'meshnode runs show \(printable(String(run.prefix(12)))) --step KEY' shows a whole step."
        return (blocks.suffix(self.stepsMax) + ["", hint]).joined(separator: "\n")
    }

    /// Nil if the preview adds nothing. The run's output is shown apart, and so are its calls.
    private static func label(ofPreview detail: StepDetail) -> String? {
        let isAside =
            detail.output["tool_calls"]?.array?.isEmpty == false && detail.output["text"]?.string?.isEmpty == false
        return detail.step.kind == "model" && isAside
            ? "said" : ["cut": "summary", "steer": "message"][detail.step.kind]
    }

    /// All of one step.
    static func details(_ detail: StepDetail) -> String {
        let step = detail.step
        var fields: [(String, String?)] = [
            ("step", step.key), ("kind", step.kind), ("name", step.name), ("node", step.node),
            ("started", step.started), ("ended", step.ended), ("child", step.child),
            ("model", detail.model.map { $0 + (detail.provider.map { " (\($0))" } ?? "") }),
            ("tokens", step.usage == Usage() ? nil : "\(step.usage.tokensIn) in, \(step.usage.tokensOut) out"),
            ("cost", RunText.cost(step.usage, unpriced: step.unpriced)),
            ("error", step.error.map { "\($0) (\($0.code))" }),
        ]
        if detail.tries.count > 1 {
            for (index, one) in detail.tries.enumerated() {
                let outcome = one.error.map { "\($0.message) (\($0.code))" } ?? (one.ended == nil ? "running" : "ok")
                fields.append(("try \(index + 1)", "\(one.model ?? one.step ?? ""): \(outcome)"))
            }
        }
        fields += detail.sources.map { source in
            let passages = source.chunks.map { ", passages " + $0.map(String.init).joined(separator: ", ") }
            return ("source", source.source + (passages ?? ""))
        }
        fields += (step.warnings ?? []).map { ("warning", $0) } + detail.notes.map { ("note", $0) }
        var lines = fields.compactMap { name, value in value.map { self.label(name) + printable($0) } }
        let isModel = step.kind == "model"
        let sections: [(String, JSONValue?)] = [
            ("input", isModel ? ModelText.request(detail.input) : detail.input),
            ("request", detail.request.map(ModelText.request)),
            ("output", isModel ? ModelText.answer(detail.output) : detail.output),
            ("traceback", step.error?.details?["traceback"]),
        ]
        for case (let name, let value?) in sections where value != .null {
            let text = printableText(value.string ?? self.indented(value))
            lines += ["", name] + text.split(separator: "\n", omittingEmptySubsequences: false).map { "  " + $0 }
        }
        return lines.joined(separator: "\n")
    }

    private static func title(of step: StepView) -> String {
        printable(step.key + (step.name.map { step.key.contains($0 + "#") ? "" : " " + $0 } ?? ""))
    }

    private static func label(_ name: String) -> String {
        printable(name) + String(repeating: " ", count: max(1, 11 - name.count))
    }

    /// On one line. It counts scalars, since a character may have any number of them.
    private static func shortened(_ text: String) -> String {
        let scalars = text.unicodeScalars.prefix(self.shortCharactersMax + 1)
        let kept = scalars.prefix(self.shortCharactersMax).map { "\n\r\t".unicodeScalars.contains($0) ? " " : $0 }
        return printable(String(String.UnicodeScalarView(kept))) + (scalars.count > kept.count ? "…" : "")
    }

    /// JSON in which each member has a line, unless its object or list is short.
    static func indented(_ value: JSONValue, by indent: String = "") -> String {
        let line = value.json
        let inner = indent + "  "
        guard line.utf8.count + indent.count > 80 else { return line }
        let members = value.object?.map { JSONValue.string($0.key).json + ": " + self.indented($0.value, by: inner) }
        guard let parts = members ?? value.array?.map({ self.indented($0, by: inner) }) else { return line }
        let (open, close) = members == nil ? ("[", "]") : ("{", "}")
        return open + "\n" + parts.map { inner + $0 }.joined(separator: ",\n") + "\n" + indent + close
    }
}
