internal import MeshCore

/// Finds the members of an object by its quotes and brackets alone.
///
/// An answer with `NaN`, too deep nesting or a repeated key is not valid JSON, but it still names its turn.
enum LooseJSON {
    /// Like `jsonMembers`, also for an object that is not valid. Of a repeated key, the first counts.
    static func members(of text: [UInt8]) -> [String: Range<Int>] {
        if let members = jsonMembers(of: text) { return members }
        let named = self.pairs(in: text).map {
            (String(decoding: text[$0.key].dropFirst().dropLast(), as: UTF8.self), $0.value)
        }
        return Dictionary(named) { first, _ in first }
    }

    /// Where each key stands, with its quotes, and where its value stands. Empty if the text does not begin an object.
    static func pairs(in text: [UInt8]) -> [(key: Range<Int>, value: Range<Int>)] {
        guard let brace = text.firstIndex(where: { $0 > 0x20 }), text[brace] == UInt8(ascii: "{") else { return [] }
        var pairs: [(key: Range<Int>, value: Range<Int>)] = []
        var separator = brace
        repeat {
            guard let colon = self.delimiter(in: text, after: separator), text[colon] == UInt8(ascii: ":"),
                let end = self.delimiter(in: text, after: colon)
            else { break }
            pairs.append((self.trimmed(separator + 1..<colon, in: text), self.trimmed(colon + 1..<end, in: text)))
            separator = end
        } while text[separator] == UInt8(ascii: ",")
        return pairs
    }

    /// The next colon, comma or closing bracket outside of strings and nested values.
    private static func delimiter(in text: [UInt8], after start: Int) -> Int? {
        var (index, depth, isInString) = (start + 1, 0, false)
        while index < text.count {
            switch (Unicode.Scalar(text[index]), isInString) {
            case ("\\", true): index += 1
            case ("\"", _): isInString.toggle()
            case ("{", false), ("[", false): depth += 1
            case ("}", false), ("]", false):
                if depth == 0 { return index }
                depth -= 1
            case (":", false), (",", false): if depth == 0 { return index }
            default: break
            }
            index += 1
        }
        return nil
    }

    private static func trimmed(_ range: Range<Int>, in text: [UInt8]) -> Range<Int> {
        guard let first = range.first(where: { text[$0] > 0x20 }), let last = range.last(where: { text[$0] > 0x20 })
        else { return range.lowerBound..<range.lowerBound }
        return first..<last + 1
    }
}
