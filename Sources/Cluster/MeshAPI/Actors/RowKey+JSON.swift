package import MeshCore
package import MeshMailboxes

// In JSON a key is an integer, a string, or an array of those. An array of one part is the same key as that part.
extension RowKey {
    package init(json: JSONValue) throws(JSONFields.Mistake) {
        var parts: [Part] = []
        var byteCount = 0
        for part in json.array ?? [json] {
            switch part {
            case .integer(let number) where Self.integers.contains(Int64(number)):
                parts.append(.integer(Int64(number)))
                byteCount += 8
            case .string(let text):
                parts.append(.text(Array(text.utf8)))
                byteCount += text.utf8.count
            default:
                throw JSONFields.Mistake(
                    "the key \(clipped(json.json, toBytes: 64)) is not a string, an integer within 2^53, or a list of those"
                )
            }
        }
        guard (1...Self.partsMax).contains(parts.count), byteCount <= Self.bytesMax else {
            throw JSONFields.Mistake(
                "the key \(clipped(json.json, toBytes: 64)) must have 1 to \(Self.partsMax) parts, "
                    + "and at most \(Self.bytesMax) bytes")
        }
        self.init(parts)
    }

    package var json: JSONValue {
        let parts = self.parts.map { part -> JSONValue in
            switch part {
            case .integer(let number): .integer(Int(number))
            case .text(let text): .string(String(decoding: text, as: UTF8.self))
            }
        }
        return parts.count == 1 ? parts[0] : .array(parts)
    }
}
