/// How a message ended: the reply of its actor, or the error that took the reply's place.
public enum Outcome: Hashable, Sendable {
    case reply([UInt8])
    indirect case failed(MeshError)
}

// On the wire and on disk: kind, then the reply, or code, message, hint, accepted, retry-after in milliseconds.
// An error of the kind 3 continues with its cause.
extension Outcome {
    package static let textBytesMax = 4096

    public func write(to writer: inout WireWriter) {
        switch self {
        case .reply(let body):
            writer.write(1 as UInt8)
            writer.write(bytes: body)
        case .failed(let error):
            writer.write((error.cause == nil ? 2 : 3) as UInt8)
            writer.write(shortText: error.code.rawValue)
            writer.write(text: clipped(error.message, toBytes: Self.textBytesMax))
            writer.write(text: clipped(error.hint, toBytes: Self.textBytesMax))
            writer.write(shortText: error.accepted.rawValue)
            writer.write(UInt32(clamping: (error.retryAfter?.nanoseconds ?? 0) / 1_000_000))
            error.cause?.write(to: &writer)
        }
    }

    public static func read(from reader: inout WireReader) throws(WireError) -> Outcome {
        let start = reader.offset
        let kind = try reader.read(UInt8.self)
        switch kind {
        case 1: return .reply(try reader.bytes(limit: Message.bodyBytesMax))
        case 2, 3:
            // A newer node may know codes that this one does not: the error still reaches the caller.
            let code = MeshError.Code(rawValue: try reader.shortText()) ?? .internalError
            let message = try reader.text(limit: Self.textBytesMax)
            let hint = try reader.text(limit: Self.textBytesMax)
            let accepted = MeshError.Accepted(rawValue: try reader.shortText()) ?? .unknown
            let retry = try reader.read(UInt32.self)
            var error = MeshError(
                code, message, hint: hint, accepted: accepted,
                retryAfter: retry == 0 ? nil : .milliseconds(Int64(retry)))
            if kind == 3 { error.cause = try HandlerCause.read(from: &reader) }
            return .failed(error)
        default: throw WireError(.unknownKind, at: start)
        }
    }
}

/// The longest beginning of a text that fits, cut between code points: one character may have millions of bytes.
public func clipped(_ text: String, toBytes limit: Int) -> String {
    guard text.utf8.count > limit else { return text }
    var end = text.utf8.index(text.startIndex, offsetBy: limit)
    while end > text.startIndex, text.utf8[end] & 0xC0 == 0x80 { end = text.utf8.index(before: end) }
    return String(text.unicodeScalars[..<end])
}
