internal import MeshCore

/// The latest turn that changed an actor's state or rows. It is a part of the actor's record, so it costs no write.
public struct LastChange: Hashable, Sendable {
    /// Begins the key of the change that carries a turn's origin. An actor's own keys are UTF-8, which never has this byte.
    private static let mark: UInt8 = 0xFA
    private static let originBytesMax = 1_024

    /// The time of its log entry, in milliseconds since 1970.
    public let time: UInt64
    /// The method, a zero byte, and the caller.
    private let origin: [UInt8]

    /// Empty if the message called no method.
    public var method: String { String(decoding: self.origin.prefix { $0 != 0 }, as: UTF8.self) }
    /// Empty if the message named none.
    public var caller: String { String(decoding: self.origin.drop { $0 != 0 }.dropFirst(), as: UTF8.self) }

    /// A turn's changes, with its origin if it changes state or rows. The origin waits for the version gate.
    static func adding(originOf envelope: Envelope, to changes: [StateChange]) -> [StateChange] {
        guard changes.count < Turn.changesMax, changes.contains(where: self.isOfData) else { return changes }
        var origin = Array(envelope.methodName.utf8)
        origin.append(0)
        origin += envelope.callerName.utf8.prefix(self.originBytesMax - origin.count)
        // The last change may say that the turn ends a life.
        return [StateChange(key: [self.mark], value: origin)] + changes
    }

    static func isOrigin(_ change: StateChange) -> Bool { change.key.first == self.mark }

    /// What an actor's record keeps after a turn. A change without an origin, such as an operator's, leaves nothing.
    static func following(_ last: LastChange?, _ changes: [StateChange], at time: UInt64) -> LastChange? {
        if let origin = changes.first(where: self.isOrigin)?.value, origin.count <= self.originBytesMax {
            return LastChange(time: time, origin: origin)
        }
        return last == nil || changes.contains(where: self.isOfData) ? nil : last
    }

    private static func isOfData(_ change: StateChange) -> Bool {
        change.key.first ?? 0 < self.mark || change.row != nil
    }

    func write(to writer: inout WireWriter) {
        writer.write(self.time)
        writer.write(bytes: self.origin)
    }

    static func read(from reader: inout WireReader) throws(WireError) -> LastChange {
        LastChange(time: try reader.read(), origin: try reader.bytes(limit: self.originBytesMax))
    }
}

extension Envelope {
    private static let methodOpening = Array(#"{"$method":"#.utf8)
    private static let methodBytesMax = 64

    /// The method that the message or its callback calls, for people. Empty unless the body begins with a valid name.
    public var methodName: String {
        let body =
            switch self.kind {
            case .reply: self.callbacks?.onReply
            case .failure: self.callbacks?.onError
            case .ask, .tell, .timer, .batch: self.message.body
            }
        guard let body, body.starts(with: Self.methodOpening) else { return "" }
        let quoted = body.dropFirst(Self.methodOpening.count).drop { $0 == UInt8(ascii: " ") }
        let name = quoted.dropFirst().prefix(Self.methodBytesMax).prefix(while: isNameByte)
        guard quoted.first == UInt8(ascii: "\""), body[name.endIndex...].first == UInt8(ascii: "\"") else { return "" }
        return String(decoding: name, as: UTF8.self)
    }

    /// Who has sent it, for people. A timer's message has the timer's name in place of a sender.
    ///
    /// It does not name a token's user, since erasing that user would leave the name in the records of shared actors.
    public var callerName: String {
        if self.kind == .timer { return "timer \(self.message.sender)" }
        if self.isFromToken { return "a browser's token" }
        return self.caller?.name ?? self.message.sender
    }
}

private func isNameByte(_ byte: UInt8) -> Bool {
    switch Unicode.Scalar(byte) {
    case "a"..."z", "A"..."Z", "0"..."9", "_": true
    default: false
    }
}
