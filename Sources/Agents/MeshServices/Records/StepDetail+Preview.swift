internal import MeshAPI
internal import MeshJournal
internal import MeshRuns

// One line that says what a step has done. It is made from what the caller may read, after guardrails.
extension StepDetail {
    private static let previewLengthMax = 120
    /// The arguments that say most about a call. They stand first, without their names.
    private static let leadingArguments = ["code", "command", "pattern", "query", "path", "url"]
    /// These hold whole files, so a preview gives only their size.
    private static let bulkyArguments = ["content", "old_string", "new_string"]

    /// Nil if there is nothing to add to its name.
    package var preview: String? {
        let text: String =
            switch StepKind(self.step.kind) {
            case .model: self.said
            case .question: self.input["prompt"]?.text ?? ""
            case .cut: self.output["summary"]?.text ?? ""
            case .steer: self.output["text"]?.text ?? ""
            case .guardrail: self.output["reason"]?.string ?? ""
            case .actor where self.input["path"] != nil:
                (self.input["path"]?.text ?? "") + " " + Self.summary(of: self.input["args"] ?? .null)
            default: Self.summary(of: self.input)
            }
        return text.isEmpty ? nil : Self.line(text)
    }

    private var said: String {
        let names = (self.output["tool_calls"]?.array ?? []).compactMap { $0["name"]?.string }
        guard let text = self.output["text"]?.string, !text.allSatisfy(\.isWhitespace) else {
            return names.isEmpty ? "" : "calls " + names.joined(separator: ", ")
        }
        return text
    }

    private static func summary(of input: JSONValue) -> String {
        guard let arguments = input.object else { return input == .null ? "" : input.text }
        let leading = self.leadingArguments.filter { arguments[$0]?.string != nil }
        let others = arguments.filter { !leading.contains($0.key) && $0.value != .null }.map { name, value -> String in
            guard self.bulkyArguments.contains(name), let text = value.string else { return "\(name)=\(value.text)" }
            return "\(name)=(\(counted(text.utf8.count { $0 == 0x0A } + (text.utf8.last == 0x0A ? 0 : 1), "line")))"
        }
        return (leading.compactMap { arguments[$0]?.string } + others).joined(separator: " ")
    }

    /// It counts scalars, since a character may have any number of them.
    private static func line(_ text: String) -> String {
        let start = text.unicodeScalars.prefix(8 * self.previewLengthMax)
        let words = Array(
            start.split { $0.properties.isWhitespace || $0.value < 0x20 }.joined(separator: " ".unicodeScalars))
        let kept = String(String.UnicodeScalarView(words.prefix(self.previewLengthMax)))
        return kept + (words.count > self.previewLengthMax || start.endIndex < text.unicodeScalars.endIndex ? "…" : "")
    }
}
