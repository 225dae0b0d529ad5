package import MeshAPI

/// Writes values as YAML, whole or for `YAMLEditor`. Lines are indented relative to their key or dash.
package struct YAMLFragment {
    /// What YAML 1.1 or 1.2 reads as something other than a string.
    private static let words: Set = ["true", "false", "yes", "no", "on", "off", "y", "n", "null", "nan", "inf"]

    /// Whether a string of several lines becomes a literal block, and not a quoted line.
    var usesBlocks = true

    /// Ends with a newline.
    package static func document(_ value: JSONValue) -> String {
        (self.hasEntries(value) ? YAMLFragment().lines(of: value) : [self.inline(value)]).map { $0 + "\n" }.joined()
    }

    /// The entries of a list or a mapping.
    func lines(of value: JSONValue) -> [String] {
        if let elements = value.array { return elements.flatMap { Self.prefixed("-", self.lines(afterDash: $0)) } }
        return (value.object ?? [:]).flatMap {
            Self.prefixed(Self.scalar($0.key, inFlow: false) + ":", self.lines(afterColon: $0.value))
        }
    }

    /// The first line continues that of the key.
    func lines(afterColon value: JSONValue) -> [String] {
        if Self.hasEntries(value) { return [""] + Self.indented(self.lines(of: value), by: 2) }
        guard self.usesBlocks, let text = value.string, text.unicodeScalars.contains("\n"),
            text.contains(where: { !$0.isWhitespace }),
            text.unicodeScalars.allSatisfy({ $0 == "\n" || $0 == "\t" || Self.isPrintable($0) })
        else { return [" " + Self.inline(value, inFlow: false)] }
        let chomping = text.hasSuffix("\n\n") ? "+" : text.hasSuffix("\n") ? "" : "-"
        let lines = text.split(separator: "\n", omittingEmptySubsequences: false).dropLast(chomping == "-" ? 0 : 1)
        return [" |" + (text.unicodeScalars.first?.isSpace == true ? "2" : "") + chomping]
            + Self.indented(lines.map(String.init), by: 2)
    }

    func lines(afterDash value: JSONValue) -> [String] {
        guard Self.hasEntries(value) else { return self.lines(afterColon: value) }
        let lines = self.lines(of: value)
        return [" " + lines[0]] + Self.indented(lines.dropFirst(), by: 2)
    }

    static func inline(_ value: JSONValue, inFlow: Bool = true) -> String {
        switch value {
        case .string(let text): self.scalar(text, inFlow: inFlow)
        case .array(let elements): "[" + elements.map { self.inline($0) }.joined(separator: ", ") + "]"
        case .object(let members):
            "{" + members.map { self.scalar($0.key) + ": " + self.inline($0.value) }.joined(separator: ", ") + "}"
        case .number, .numeral: self.number(value.json)
        default: value.json
        }
    }

    static func scalar(_ text: String, inFlow: Bool = true) -> String {
        if self.isPlain(text, inFlow: inFlow) { return text }
        let escaped = text.unicodeScalars.map { scalar -> String in
            switch scalar {
            case "\n": return "\\n"
            case "\t": return "\\t"
            case "\"", "\\": return "\\\(scalar)"
            case _ where self.isPrintable(scalar): return String(scalar)
            default:
                let digits = String(scalar.value, radix: 16)
                return "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            }
        }
        return "\"" + escaped.joined() + "\""
    }

    static func indented(_ lines: some Sequence<String>, by count: Int) -> [String] {
        lines.map { $0.isEmpty ? "" : String(repeating: " ", count: count) + $0 }
    }

    /// YAML 1.1 reads an exponent only after a fraction, and with a sign.
    private static func number(_ text: String) -> String {
        let parts = text.split { $0 == "e" || $0 == "E" }
        guard parts.count == 2 else { return text }
        let sign = parts[1].first?.isNumber == true ? "+" : ""
        return "\(parts[0])\(parts[0].contains(".") ? "" : ".0")e\(sign)\(parts[1])"
    }

    private static func prefixed(_ prefix: String, _ lines: [String]) -> [String] {
        [prefix + lines[0]] + lines.dropFirst()
    }

    private static func hasEntries(_ value: JSONValue) -> Bool { value.array?.count ?? value.object?.count ?? 0 > 0 }

    private static func isPlain(_ text: String, inFlow: Bool) -> Bool {
        let scalars = text.unicodeScalars
        guard let first = scalars.first, first.properties.isAlphabetic || "/$_".unicodeScalars.contains(first),
            scalars.last != " ", scalars.last != ":", scalars.allSatisfy(self.isPrintable),
            !zip(scalars, scalars.dropFirst()).contains(where: { $0 == (":", " ") || $0 == (" ", "#") })
        else { return false }
        return !self.words.contains(text.lowercased())
            && !(inFlow && scalars.contains(where: ",[]{}:?".unicodeScalars.contains))
    }

    /// YAML 1.2, section 5.1, without tabs and line breaks.
    private static func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.value {
        case 0..<0x20, 0x7F...0x9F, 0x2028, 0x2029, 0xFEFF, 0xFFFE, 0xFFFF: false
        default: true
        }
    }
}
