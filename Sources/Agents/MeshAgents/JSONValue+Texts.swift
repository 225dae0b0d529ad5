package import MeshAPI

extension JSONValue {
    var texts: [LabeledText] { self.texts(label: "") }

    private func texts(label: String) -> [LabeledText] {
        switch self {
        case .string(let text): [LabeledText(label: label, text: text)]
        case .array(let elements): elements.flatMap { $0.texts(label: label) }
        case .object(let members): members.sorted { $0.key < $1.key }.flatMap { $0.value.texts(label: $0.key) }
        default: self.personalDigits(label: label).map { [LabeledText(label: label, text: $0)] } ?? []
        }
    }

    func mapTexts(label: String = "", _ transform: (LabeledText) throws -> String) throws -> JSONValue {
        switch self {
        case .string(let text): return .string(try transform(LabeledText(label: label, text: text)))
        case .array(let elements): return .array(try elements.map { try $0.mapTexts(label: label, transform) })
        case .object(var members):
            for (key, value) in members { members[key] = try value.mapTexts(label: key, transform) }
            return .object(members)
        default:
            guard let digits = self.personalDigits(label: label) else { return self }
            let text = try transform(LabeledText(label: label, text: digits))
            return text == digits ? self : .string(text)
        }
    }

    /// The digits of a card number, or of a number whose key says that it is a phone's. Other numbers are no text.
    private func personalDigits(label: String) -> String? {
        let digits = self.plainText
        guard 7...19 ~= digits.utf8.count, digits.allSatisfy({ $0.isASCII && $0.isNumber }) else { return nil }
        return isCard(Array(digits.utf8)) || NumberLabel(before: label + ": ", after: "") == .phone ? digits : nil
    }

    /// A string member, which the tool's schema has checked. Empty if it is absent.
    package func string(at key: String) -> String { self[key]?.string ?? "" }
}
