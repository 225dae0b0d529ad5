/// Writes the packets of git's protocol (gitprotocol-common).
enum PacketLine {
    static let flush = Array("0000".utf8)
    /// With a side band, it is the first byte of a packet with data.
    static let dataBand: UInt8 = 1

    static func of(_ text: String) -> [UInt8] { Self.of(bytes: Array(text.utf8)) }

    static func of(bytes: [UInt8]) -> [UInt8] {
        let length = String(bytes.count + Self.flush.count, radix: 16)
        precondition(length.count <= Self.flush.count, "a packet cannot have \(bytes.count) bytes")
        return Array(Self.flush.dropLast(length.count)) + Array(length.utf8) + bytes
    }
}
