/// Numbers the items of an `ol` element.
struct ListCounter {
    private static let numerals = Array(
        zip(
            [1000, 900, 500, 400, 100, 90, 50, 40, 10, 9, 5, 4, 1],
            "m cm d cd c xc l xl x ix v iv i".split(separator: " ")))
    private static let styles = [
        "lower-alpha": "a", "lower-latin": "a", "upper-alpha": "A", "upper-latin": "A", "lower-roman": "i",
        "upper-roman": "I",
    ]

    private var number: Int
    private let step: Int
    private let type: String

    /// Nil for a list that counts down from its length, which is not known yet.
    init?(_ attributes: [String: String]) {
        let start = attributes["start"].flatMap { Int32($0) }
        self.number = Int(start ?? 1)
        self.step = attributes["reversed"] == nil ? 1 : -1
        guard start != nil || self.step == 1 else { return nil }
        let style = attributes["style"]?.split(whereSeparator: ":; ".contains).compactMap { Self.styles[String($0)] }
        self.type = style?.last ?? attributes["type"] ?? "1"
    }

    /// The marker of an item with these attributes.
    mutating func next(_ attributes: [String: String]) -> String {
        var rest = attributes["value"].flatMap { Int32($0) }.map(Int.init) ?? self.number
        var text = ""
        self.number = rest + self.step
        let type = attributes["type"] ?? self.type
        guard 1..<4_000 ~= rest, ["a", "i"].contains(type.lowercased()) else { return "\(rest)." }
        while let (value, numeral) = Self.numerals.first(where: { $0.0 <= rest }) {
            let letter = String(Unicode.Scalar(UInt8(0x61 + (rest - 1) % 26)))
            (text, rest) = type.lowercased() == "a" ? (letter + text, (rest - 1) / 26) : (text + numeral, rest - value)
        }
        return (type == type.lowercased() ? text : text.uppercased()) + "."
    }
}
