/// What an actor's handler has said about its own error.
public struct HandlerCause: Hashable, Sendable {
    public static let codeBytesMax = 128
    public static let detailsBytesMax = 16 << 10

    public let code: String
    /// A JSON object, or empty.
    public let details: String
    /// The handler has refused the message on purpose. The error's message and hint are then the handler's own.
    public let isRefusal: Bool

    /// Details above the limit are replaced by a note.
    public init(code: String, details: String, isRefusal: Bool) {
        self.code = clipped(code, toBytes: Self.codeBytesMax)
        self.details =
            details.utf8.count <= Self.detailsBytesMax
            ? details : #"{"omitted":"the details have more than \#(Self.detailsBytesMax) bytes"}"#
        self.isRefusal = isRefusal
    }

    func write(to writer: inout WireWriter) {
        writer.write(shortText: self.code)
        writer.write(text: self.details)
        writer.write((self.isRefusal ? 1 : 0) as UInt8)
    }

    static func read(from reader: inout WireReader) throws(WireError) -> HandlerCause {
        HandlerCause(
            code: try reader.shortText(), details: try reader.text(limit: Self.detailsBytesMax),
            isRefusal: try reader.read(UInt8.self) != 0)
    }
}
