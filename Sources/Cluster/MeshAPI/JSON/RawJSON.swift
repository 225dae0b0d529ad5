/// One JSON value as compact bytes, for code that stores it or passes it on without looking inside.
///
/// `JSON.decode` checks the bytes and builds nothing, and `JSON.encode` copies them. They never contain a line feed.
/// Escapes and repeated keys stay as they were written. Equality compares the bytes; compare `value` to ignore the
/// order of keys.
package struct RawJSON: Hashable, Sendable {
    package static let null = RawJSON(.null)

    package let bytes: [UInt8]

    package init(_ value: JSONValue) { self.bytes = JSON.encode(value) }

    package init(encoding value: some Encodable) { self.bytes = JSON.encode(value) }

    init(reading reader: inout JSONReader) throws { self.bytes = try reader.compactBytes() }

    private init(checked bytes: [UInt8]) { self.bytes = bytes }

    /// Extends an object that is not empty, without reading it.
    package func adding(_ name: String, _ value: some Encodable) -> RawJSON {
        precondition(self.bytes.count > 2 && self.bytes.last == UInt8(ascii: "}"), "not an object with members")
        var bytes = self.bytes
        bytes[bytes.count - 1] = UInt8(ascii: ",")
        bytes += JSON.encode(name) + ":".utf8
        bytes += JSON.encode(value) + "}".utf8
        return RawJSON(checked: bytes)
    }

    /// Parses the bytes at each use.
    package var value: JSONValue {
        var reader = JSONReader(self.bytes, at: 0)
        // Only a value that was built in memory can be nested too deeply to read, and it has passed `init`.
        reader.depthMax = .max
        do { return try reader.value() } catch { preconditionFailure("checked JSON does not parse: \(error)") }
    }
}

extension RawJSON: Codable {
    package init(from decoder: any Decoder) throws {
        self = try (decoder as? JSONDecoding)?.decode(RawJSON.self) ?? RawJSON(JSONValue(from: decoder))
    }

    package func encode(to encoder: any Encoder) throws {
        guard let own = encoder as? JSONEncoding else { return try self.value.encode(to: encoder) }
        own.single = .raw(self.bytes)
    }
}
