public import MeshCore

/// The key of a row within its table. Its bytes sort as its parts do: integers by value, and texts by code point.
public struct RowKey: Hashable, Sendable {
    public enum Part: Hashable, Sendable {
        case integer(Int64)
        /// UTF-8. A `String` would take two spellings of é for one.
        case text([UInt8])
    }

    /// The limit counts the bytes of each text, and 8 for each integer.
    public static let bytesMax = 512
    public static let partsMax = 16
    public static let integers: ClosedRange<Int64> = -(1 << 53 - 1)...(1 << 53 - 1)

    private static let integerTag: UInt8 = 1
    private static let textTag: UInt8 = 2

    public var parts: [Part]

    public init(_ parts: [Part]) { self.parts = parts }

    /// A text ends with a zero byte. Its own bytes are raised by one, which UTF-8 has room for.
    public func encoded() -> [UInt8] {
        var writer = WireWriter(capacity: 32)
        for part in self.parts {
            switch part {
            case .integer(let number):
                writer.write(Self.integerTag)
                writer.write(UInt64(bitPattern: number ^ .min))
            case .text(let text):
                writer.write(Self.textTag)
                writer.bytes.append(contentsOf: text.lazy.map { $0 &+ 1 })
                writer.write(0 as UInt8)
            }
        }
        return writer.bytes
    }

    public init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = WireReader(bytes.raw)
        self.parts = []
        while !reader.isAtEnd {
            switch try reader.read(UInt8.self) {
            case Self.integerTag: self.parts.append(.integer(Int64(bitPattern: try reader.read(UInt64.self)) ^ .min))
            case Self.textTag:
                guard let end = bytes[reader.offset...].firstIndex(of: 0) else {
                    throw WireError(.truncated, at: bytes.count)
                }
                self.parts.append(.text(try reader.array(end + 1 - reader.offset).dropLast().map { $0 - 1 }))
            default: throw WireError(.unknownKind, at: reader.offset - 1)
            }
        }
    }
}
