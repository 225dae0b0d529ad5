internal import MeshDocuments

/// An error or a warning about a draft, with its place in the text and in the tree.
///
/// Checks report to people, in texts that name a place, a path or a value. This type completes the others from the draft.
struct DraftProblem: Encodable {
    var message: String
    var hint: String
    var line: Int?
    var column: Int?
    /// Such as `spec.tools[0].url`. The field may be missing.
    var path: String?

    init(_ text: String, hint: String = "", among values: [Document.Descendant]) {
        self.message = text
        self.hint = hint
        if let match = text.prefixMatch(of: #/line (\d+), column (\d+): /#) {
            self.line = Int(match.1)
            self.column = Int(match.2)
            self.message = String(text[match.range.upperBound...])
        }
        self.path = self.namedPath(among: values) ?? self.value(among: values)?.name
        guard self.line == nil, let path = self.path,
            let nearest = values.last(where: { Self.leads($0.name, to: path) })
        else { return }
        self.line = nearest.place.line
        self.column = nearest.place.column
    }

    private static func leads(_ name: String, to path: String) -> Bool {
        path == name || path.hasPrefix(name + ".") || path.hasPrefix(name + "[")
    }

    private var quoted: [String] { self.message.matches(of: #/'([^' ]+)'/#).map { String($0.1) } }

    private func namedPath(among values: [Document.Descendant]) -> String? {
        let pattern = #/(?:^| )((?:spec|metadata)(?:\.[\w\-]+|\[\d+\])*)/#
        guard let path = self.message.firstMatch(of: pattern).map({ String($0.1) }) else { return nil }
        guard let field = self.quoted.first.map({ path + "." + $0 }) else { return path }
        return self.message.contains(" lacks '") || values.contains { $0.name == field } ? field : path
    }

    /// The value at the place, or else the first one that the message quotes.
    private func value(among values: [Document.Descendant]) -> Document.Descendant? {
        guard let line = self.line, let column = self.column else {
            return self.quoted.lazy.compactMap { word in
                values.first { if case .scalar(word) = $0.value.content { true } else { false } }
            }.first
        }
        let place = Document.Place(line: line, column: column)
        return values.first { $0.value.place == place }
            ?? values.last { ($0.place.line, $0.place.column) <= (line, column) }
    }
}
