public import MeshCore

/// The methods of an actor whose turns are transactions. Such a turn may be run early and then discarded.
public struct MethodSet: Hashable, Sendable {
    public enum Role: Sendable {
        /// Its handler may act outside of the mesh, so it is stored first and runs alone.
        case plain
        case method
        /// A client's call of a method that changes nothing.
        case read
    }

    private static let opening = Array(#"{"$method":"#.utf8)

    /// The names of the read-only methods, each in quotes.
    private let reads: [[UInt8]]

    /// Its actors belong to end users, who can be erased.
    public var isPersonal = false

    public init(reads: [String] = []) { self.reads = reads.map { Array("\"\($0)\"".utf8) } }

    /// A body that spells its method in another way counts as plain, which is only slower.
    public func role(of envelope: Envelope) -> Role {
        guard envelope.isRequest || envelope.kind == .timer else { return envelope.callbacks == nil ? .plain : .method }
        guard envelope.message.body.starts(with: Self.opening) else { return .plain }
        let name = envelope.message.body.dropFirst(Self.opening.count).drop { $0 == UInt8(ascii: " ") }
        guard name.first == UInt8(ascii: "\"") else { return .plain }
        return envelope.isClientsCall && self.reads.contains { name.starts(with: $0) } ? .read : .method
    }

    /// The id that the handler and the caller see. A call may reach its handler before it is stored, and be lost. Its
    /// repeat is then another message, and only the key can give both the same id.
    public func visibleID(of envelope: Envelope) -> MessageID {
        guard let key = envelope.message.idempotency, envelope.isClientsCall, self.role(of: envelope) != .plain else {
            return envelope.message.id
        }
        return MessageID(high: key.high, low: key.low)
    }
}

extension Envelope {
    var isClientsCall: Bool { self.kind == .ask && self.replyTo == nil }
}
