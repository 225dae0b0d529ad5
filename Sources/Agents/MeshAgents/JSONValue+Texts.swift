package import MeshAPI

extension JSONValue {
    var texts: [LabeledText] { self.texts(label: "") }

    private func texts(label: String) -> [LabeledText] {
        switch self {
        case .string(let text): [LabeledText(label: label, text: text)]
        case .array(let elements): elements.flatMap { $0.texts(label: label) }
        case .object(let members): members.sorted { $0.key < $1.key }.flatMap { $0.value.texts(label: $0.key) }
        default: []
        }
    }

    func mapTexts(label: String = "", _ transform: (LabeledText) throws -> String) throws -> JSONValue {
        switch self {
        case .string(let text): return .string(try transform(LabeledText(label: label, text: text)))
        case .array(let elements): return .array(try elements.map { try $0.mapTexts(label: label, transform) })
        case .object(var members):
            for (key, value) in members { members[key] = try value.mapTexts(label: key, transform) }
            return .object(members)
        default: return self
        }
    }

    /// A string member, which the tool's schema has checked. Empty if it is absent.
    package func string(at key: String) -> String { self[key]?.string ?? "" }
}
