/// A set of bytes in a pattern, such as `[a-z]`, `[!0-9]` or `[[:upper:]_]`.
struct BracketExpression {
    private static let close = UInt8(ascii: "]")
    private static let colon = UInt8(ascii: ":")
    /// Each pair of characters is a range.
    private static let classes = [
        "alnum": "09AZaz", "alpha": "AZaz", "blank": "\t\t  ", "cntrl": "\0\u{1F}\u{7F}\u{7F}", "digit": "09",
        "graph": "!~", "lower": "az", "print": " ~", "punct": "!/:@[`{~", "space": "\t\r  ", "upper": "AZ",
        "xdigit": "09AFaf",
    ]

    private let isNegated: Bool
    private var ranges: [ClosedRange<UInt8>] = []

    /// Consumes what follows the opening bracket, up to the closing one. Nil if it is malformed.
    init?(parsing rest: inout ArraySlice<UInt8>) {
        self.isNegated = rest.first == UInt8(ascii: "!") || rest.first == UInt8(ascii: "^")
        if self.isNegated { rest.removeFirst() }
        // A closing bracket in the first place is a member.
        repeat {
            if let name = Self.className(in: &rest) {
                guard let bounds = Self.classes[name].map({ Array($0.utf8) }) else { return nil }
                self.ranges += stride(from: 0, to: bounds.count, by: 2).map { bounds[$0]...bounds[$0 + 1] }
                continue
            }
            guard let low = Self.member(in: &rest) else { return nil }
            var high = low
            if rest.first == UInt8(ascii: "-"), rest.dropFirst().first != Self.close {
                rest.removeFirst()
                guard let end = Self.member(in: &rest) else { return nil }
                high = max(low, end)
            }
            self.ranges.append(low...high)
        } while rest.first != Self.close
        rest.removeFirst()
    }

    func contains(_ byte: UInt8) -> Bool { self.ranges.contains { $0.contains(byte) } != self.isNegated }

    private static func member(in rest: inout ArraySlice<UInt8>) -> UInt8? {
        let byte = rest.popFirst()
        return byte == UInt8(ascii: "\\") ? rest.popFirst() : byte
    }

    /// Consumes `[:NAME:]`, if that comes next.
    private static func className(in rest: inout ArraySlice<UInt8>) -> String? {
        guard rest.starts(with: "[:".utf8), let end = rest.prefix(32).firstIndex(of: Self.close) else { return nil }
        let inner = rest[..<end].dropFirst(2)
        guard inner.last == Self.colon else { return nil }
        rest = rest[(end + 1)...]
        return String(decoding: inner.dropLast(), as: UTF8.self)
    }
}
