internal import MeshAPI

// The functions of strings. They count and search Unicode scalars, as Python does.
extension TemplateFunction {
    private typealias Scalars = [Unicode.Scalar]

    static let textFilters: [String: Self] = [
        "string": text { $0 }, "safe": text { $0 }, "upper": upper, "lower": lower, "trim": trim,
        "replace": Self(["old", "new"], required: 2) { try replaced($0.rendered, $1.map(\.value.rendered)) },
        "capitalize": text { text in
            let scalars = Array(text.unicodeScalars)
            return (scalars.first?.properties.titlecaseMapping ?? "") + lowered(scalars, from: 1)
        },
        "title": text { text in
            var (title, word): (String, Scalars) = ("", [])
            for scalar in text.unicodeScalars + " ".unicodeScalars {
                word.append(scalar)
                guard scalar.isSpace || "-([{<".unicodeScalars.contains(scalar) else { continue }
                title += word[0].properties.uppercaseMapping + lowered(Array(word.dropFirst()))
                word = []
            }
            return String(title.unicodeScalars.dropLast())
        },
        "truncate": Self(["length", "killwords", "end", "leeway"]) { value, arguments in
            let (text, end) = (Array(value.rendered.unicodeScalars), try arguments[2]?.text() ?? "...")
            let (length, leeway) = (try arguments[0]?.whole() ?? 255, try arguments[3].stated?.whole() ?? 5)
            guard length >= end.unicodeScalars.count, leeway >= 0 else {
                throw AgentError.template("'truncate' needs a length with room for its end, and a leeway of at least 0")
            }
            guard text.count - length > leeway else { return .string(value.rendered) }
            var kept = text.prefix(length - end.unicodeScalars.count)
            if arguments[1]?.isTruthy != true, let space = kept.lastIndex(of: " ") { kept = kept[..<space] }
            return .string(String(scalars: kept) + end)
        },
        "indent": Self(["width", "first"]) { value, arguments in
            let margin = try margin(arguments[0] ?? .integer(4))
            let ends = "\n\u{B}\u{C}\r\u{1C}\u{1D}\u{1E}\u{85}\u{2028}\u{2029}".unicodeScalars
            let lines = (value.rendered + "\n").replacing(exactly: "\r\n", with: "\n").unicodeScalars.dropLast()
                .split(omittingEmptySubsequences: false, whereSeparator: ends.contains).map(String.init(scalars:))
            try TemplateRenderer.requireSize(lines.count * margin.utf8.count)
            let isFirstIndented = arguments[1]?.isTruthy == true
            return try joined(
                lines.enumerated().map { ($0 == 0 ? isFirstIndented : $1 != "") ? margin + $1 : $1 }, "\n")
        },
    ]

    static let textMethods: [String: Self] = [
        "upper": method { text, _ in .string(text.uppercased()) },
        "lower": method { text, _ in .string(lowered(Array(text.unicodeScalars))) },
        "strip": method { text, _ in .string(trimmed(text)) },
        "replace": method(["old", "new"], required: 2) { try replaced($0, $1.map { try $0.value.text() }) },
        "startswith": method(["prefix"], required: 1) { text, arguments in
            .bool(try options(arguments[0].value).contains { text.utf8.starts(with: $0.utf8) })
        }.exact(if: StrictEvaluation.takesNoEquivalent),
        "endswith": method(["suffix"], required: 1) { text, arguments in
            .bool(try options(arguments[0].value).contains { text.utf8.reversed().starts(with: $0.utf8.reversed()) })
        }.exact(if: StrictEvaluation.takesNoEquivalent),
        "join": method(["iterable"], required: 1) { try joined($1[0].value.items().map { try $0.text() }, $0) },
        "split": method(["sep"]) { text, arguments in
            guard let separator = try arguments[0].stated?.text() else {
                return .list(text.unicodeScalars.split(whereSeparator: \.isSpace).map { .string(String(scalars: $0)) })
            }
            guard !separator.isEmpty else { throw AgentError.template("the separator of 'split' is empty") }
            return .list(text.parts(separatedBy: separator).map(TemplateValue.string))
        },
    ]

    private static let upper = text { $0.uppercased() }.exact(if: StrictEvaluation.takesText)
    private static let lower = text { lowered(Array($0.unicodeScalars)) }.exact(if: StrictEvaluation.takesText)
    private static let trim = text(trimmed).exact(if: StrictEvaluation.takesText)

    /// An indentation, which is given as a text or as a number of spaces.
    static func margin(_ width: TemplateValue) throws -> String {
        try width.string ?? TemplateOperator.repeated(" ", count: width.whole())
    }

    static func joined(_ parts: [String], _ separator: String) throws(AgentError) -> TemplateValue {
        try TemplateRenderer.requireSize(max(0, parts.count - 1) * separator.utf8.count)
        return .string(parts.joined(separator: separator))
    }

    /// Strings sort and compare without regard to case.
    static func folded(_ value: TemplateValue) -> TemplateValue {
        value.string.map { .string(lowered(Array($0.unicodeScalars))) } ?? value
    }

    private static func text(_ transform: @escaping @Sendable (String) -> String) -> Self {
        Self { value, _ in .string(transform(value.rendered)) }
    }

    private static func method(
        _ parameters: [String] = [], required: Int = 0,
        _ body: @escaping @Sendable (String, [TemplateValue?]) throws -> TemplateValue
    ) -> Self {
        Self(parameters, required: required) { try body($0.isMissing ? "" : $0.text(), $1) }
    }

    private static func options(_ value: TemplateValue) throws -> [String] {
        try (value.elements ?? [value]).map { try $0.text() }
    }

    private static func replaced(_ text: String, _ change: [String]) throws -> TemplateValue {
        let parts =
            change[0].isEmpty ? [""] + text.unicodeScalars.map(String.init) + [""] : text.parts(separatedBy: change[0])
        return try joined(parts, change[1])
    }

    private static func trimmed(_ text: String) -> String {
        String(scalars: text.unicodeScalars.drop(while: \.isSpace).reversed().drop(while: \.isSpace).reversed())
    }

    /// Unlike `lowercased`, it knows that a sigma has another form at the end of a word.
    private static func lowered(_ scalars: Scalars, from start: Int = 0) -> String {
        func beginsWithLetter(_ rest: some Sequence<Unicode.Scalar>) -> Bool {
            rest.first { !$0.properties.isCaseIgnorable }?.properties.isCased == true
        }
        var rest = scalars.dropFirst(start)
        for index in rest.indices where scalars[index] == "Σ" && beginsWithLetter(scalars[..<index].reversed()) {
            if !beginsWithLetter(scalars[(index + 1)...]) { rest[index] = "ς" }
        }
        return String(scalars: rest).lowercased()
    }
}
