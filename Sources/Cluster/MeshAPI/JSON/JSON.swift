internal import MeshCore

/// Converts between `Codable` values and JSON bytes. Types have the same form as with Foundation's coders.
public enum JSON {
    /// Compact JSON. The keys of structs and dictionaries are sorted; a `JSONValue` keeps its own order.
    ///
    /// A number that is not finite becomes a string, such as `"NaN"`.
    public static func encode(_ value: some Encodable) -> [UInt8] {
        guard let writer = try? JSONWriter(encoding: value) else {
            preconditionFailure("not encodable: \(type(of: value))")
        }
        return writer.bytes
    }

    /// Like `encode`, for a user's type: passes its errors on, and refuses a number that is not finite.
    package static func encode(checking value: some Encodable) throws -> [UInt8] {
        let writer = try JSONWriter(encoding: value)
        guard let number = writer.nonFinite else { return writer.bytes }
        throw EncodingError.invalidValue(number, .init(codingPath: [], debugDescription: "JSON has no \(number)"))
    }

    /// Also takes a byte order mark, UTF-16, UTF-32 and trailing commas. Of a repeated key, the last counts.
    ///
    /// - Throws: `DecodingError`, or what the type's own initializer throws.
    public static func decode<Value: Decodable>(
        _ type: Value.Type = Value.self, from bytes: some Sequence<UInt8>
    ) throws -> Value {
        var reader = JSONReader(try self.utf8(Array(bytes)), at: 0)
        reader.skipSpace()
        let start = reader
        let value = type == JSONValue.self ? try reader.value() : nil
        if value == nil { try reader.skip() }
        try reader.expectEnd()
        if let value, let value = value as? Value { return value }
        return try JSONDecoding.decode(type, from: start, at: nil)
    }

    private static func utf8(_ bytes: [UInt8]) throws -> [UInt8] {
        guard bytes.count > 1, bytes[0] == 0 || bytes[0] > 0x7F || bytes[1] == 0 else { return bytes }
        do { return Array(try TextEncoding.decode(bytes).utf8) } catch {
            throw DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: error.message))
        }
    }

    /// Decodes any value to the number of bytes that `encode` would write for it, without building the value.
    package struct Size: Decodable, Sendable {
        package let bytes: Int

        package init(from decoder: any Decoder) throws {
            var reader =
                try (decoder as? JSONDecoding)?.reader ?? JSONReader(JSON.encode(JSONValue(from: decoder)), at: 0)
            self.bytes = try reader.compactCount()
        }
    }
}
