public import MeshAPI
package import MeshCore
package import MeshMailboxes

/// The type of a table's keys: the type of each of their parts.
public struct TableKey: Hashable, Sendable, CustomStringConvertible {
    private enum Part: String, Codable, Hashable, Sendable { case integer, string }

    private let parts: [Part]

    /// Nil unless it is `"integer"`, `"string"` or a list of those.
    public init?(_ json: JSONValue) {
        let names = json.array ?? [json]
        self.parts = names.compactMap { $0.string.flatMap(Part.init) }
        guard self.parts.count == names.count, 1...RowKey.partsMax ~= names.count else { return nil }
    }

    public var description: String {
        let names = self.parts.map(\.rawValue).joined(separator: ", ")
        return self.parts.count == 1 ? names : "(\(names))"
    }

    /// - Parameter isBound: it may have only the leading parts.
    package func fits(_ key: RowKey, isBound: Bool = false) -> Bool {
        let types = key.parts.map { if case .integer = $0 { Part.integer } else { Part.string } }
        return isBound ? self.parts.starts(with: types) : self.parts == types
    }

    /// Reads a key of this type from its JSON.
    package func key(from text: [UInt8], isBound: Bool = false) throws(JSONFields.Mistake) -> RowKey {
        guard let json = try? JSON.decode(JSONValue.self, from: text) else {
            throw JSONFields.Mistake("the key \(ExecLine.quoted(text)) has half of a surrogate pair")
        }
        let key = try RowKey(json: json)
        guard self.fits(key, isBound: isBound) else {
            throw JSONFields.Mistake("the key \(ExecLine.quoted(text)) does not have the table's type, \(self)")
        }
        return key
    }
}

extension TableKey: Codable {
    public init(from decoder: any Decoder) throws { self.parts = try [Part](from: decoder) }

    public func encode(to encoder: any Encoder) throws { try self.parts.encode(to: encoder) }
}
