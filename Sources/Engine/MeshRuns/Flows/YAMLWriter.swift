internal import MeshAPI

/// JSON as YAML for people who prefer to read that: the same keys and values, so the same schema.
package enum YAMLWriter {
    /// Ends with a newline. Nil if the bytes are not JSON.
    package static func text(ofJSON json: [UInt8]) -> String? {
        (try? JSON.decode(JSONValue.self, from: json))?.lines.map { $0 + "\n" }.joined()
    }

    /// YAML 1.1 reads an exponent only after a fraction, and with a sign.
    fileprivate static func number(_ text: String) -> String {
        let parts = text.split { $0 == "e" || $0 == "E" }
        guard parts.count == 2 else { return text }
        return parts[0] + (parts[0].contains(".") ? "e" : ".0e") + (parts[1].first?.isNumber == true ? "+" : "")
            + parts[1]
    }

    /// An empty line of a text stays empty.
    fileprivate static func indented(_ line: String) -> String { line.isEmpty ? "" : "  " + line }

    /// Text as a scalar in one line: in quotes where bare text would be read as something else, such as no, 1.0 or a date.
    fileprivate static func scalar(_ text: String) -> String {
        if self.isPlain(text) { return text }
        if text.unicodeScalars.allSatisfy(self.isPrintable) { return "'" + text.replacing("'", with: "''") + "'" }
        var quoted = "\""
        for character in text.unicodeScalars {
            switch character {
            case "\n": quoted += "\\n"
            case "\t": quoted += "\\t"
            case "\"", "\\": quoted += "\\\(character)"
            case _ where self.isPrintable(character): quoted.unicodeScalars.append(character)
            default:
                let digits = String(character.value, radix: 16)
                quoted += "\\U" + String(repeating: "0", count: 8 - digits.count) + digits
            }
        }
        return quoted + "\""
    }

    /// Words that YAML 1.1 or 1.2 takes for something else than text.
    private static let words: Set<String> = ["true", "false", "yes", "no", "on", "off", "y", "n", "null", "nan", "inf"]

    /// Begins with a letter or a slash, so that it is no number and no sign of YAML's, and holds none.
    private static func isPlain(_ text: String) -> Bool {
        guard let first = text.utf8.first,
            UInt8(ascii: "a")...UInt8(ascii: "z") ~= first | 0x20 || first == UInt8(ascii: "/")
        else { return false }
        let isSimple = text.utf8.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"):
                true
            default: "_-./+@ ".utf8.contains(byte)
            }
        }
        return isSimple && text.utf8.last != UInt8(ascii: " ") && !self.words.contains(text.lowercased())
    }

    /// YAML 1.2, 5.1, without the line breaks.
    fileprivate static func isPrintable(_ character: Unicode.Scalar) -> Bool {
        switch character.value {
        case 0x20...0x7E, 0xA0...0x2027, 0x202A...0xD7FF, 0xE000...0xFEFE, 0xFF00...0xFFFD, 0x10000...0x10FFFF: true
        default: false
        }
    }
}

extension JSONValue {
    /// What stands in one line behind a key or a dash; nil for what needs lines of its own.
    private var inline: String? {
        switch self {
        case .null: "null"
        case .bool(let value): value ? "true" : "false"
        case .integer, .number: self.json
        case .numeral(let number): YAMLWriter.number(number.text)
        case .string(let text): YAMLWriter.scalar(text)
        case .array(let values): values.isEmpty ? "[]" : nil
        case .object(let values): values.isEmpty ? "{}" : nil
        }
    }

    /// The lines of a document within the document, such as a definition's source, which people want to read as it is;
    /// nil for text that needs quotes all the same.
    private var block: [Substring]? {
        guard case .string(let text) = self, text.hasSuffix("\n"), !text.hasSuffix("\n\n"), text.first != " ",
            text.first != "\n", text.unicodeScalars.allSatisfy({ $0 == "\n" || YAMLWriter.isPrintable($0) })
        else { return nil }
        return text.dropLast().split(separator: "\n", omittingEmptySubsequences: false)
    }

    fileprivate var lines: [String] {
        switch self {
        case .array(let values) where !values.isEmpty:
            values.flatMap { value in
                value.lines.enumerated().map {
                    $0.offset == 0 ? "- " + $0.element : YAMLWriter.indented($0.element)
                }
            }
        case .object(let values) where !values.isEmpty:
            values.flatMap { key, value in
                if let block = value.block {
                    return [YAMLWriter.scalar(key) + ": |"] + block.map { YAMLWriter.indented(String($0)) }
                }
                if let text = value.inline { return [YAMLWriter.scalar(key) + ": " + text] }
                // A list needs no indentation: its dashes tell it apart from the next key.
                if case .array = value { return [YAMLWriter.scalar(key) + ":"] + value.lines }
                return [YAMLWriter.scalar(key) + ":"] + value.lines.map(YAMLWriter.indented)
            }
        default: [self.inline ?? ""]
        }
    }
}
