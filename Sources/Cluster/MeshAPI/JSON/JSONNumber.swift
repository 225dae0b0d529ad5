internal import FoundationEssentials

/// A number with the digits that it was written with. Its magnitude is within the range of a `Double`.
public struct JSONNumber: Sendable {
    /// In the syntax of JSON.
    public let text: String

    /// Nil unless the text is a JSON number within the range.
    public init?(_ text: String) {
        var reader = JSONReader(Array(text.utf8), at: 0)
        guard (try? reader.skipNumber(isChecked: true)) != nil, reader.position == text.utf8.count else { return nil }
        self.text = text
    }

    init(unchecked text: String) { self.text = text }

    /// The nearest `Double`.
    public var double: Double { Double(self.text) ?? .nan }

    /// Written without a fraction and without an exponent.
    public var isDigits: Bool { self.text.utf8.allSatisfy { $0 == UInt8(ascii: "-") || $0 &- UInt8(ascii: "0") < 10 } }

    /// Nil unless it is whole and fits the type. `1.0` and `1e3` are whole.
    func integer<Integer: FixedWidthInteger & Decodable>(_ type: Integer.Type) -> Integer? {
        if self.isDigits { return Integer(self.text) }
        let double = self.double
        guard let whole = Integer(exactly: double) else { return nil }
        // From here on a `Double` skips whole numbers. Stored digests depend on how Foundation reads these.
        return abs(double) < 0x1p53 ? whole : try? JSONDecoder().decode(type, from: Data(self.text.utf8))
    }
}
