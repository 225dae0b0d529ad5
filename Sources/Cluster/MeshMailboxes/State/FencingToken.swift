public import MeshCore
public import MeshRaft

/// What lets an activation commit: the place of its grant in the log (Kleppmann 2016, "fencing tokens").
///
/// An actor has at most one current token, and each grant's is greater than all before it: the log only grows, and where a
/// forced recovery cuts it short, the incarnation is raised.
public struct FencingToken: Hashable, Comparable, Sendable {
    public var incarnation: GroupIncarnation
    public var index: LogIndex

    public init(incarnation: GroupIncarnation, index: LogIndex) {
        self.incarnation = incarnation
        self.index = index
    }

    public static func < (left: FencingToken, right: FencingToken) -> Bool {
        (left.incarnation.counter, left.index) < (right.incarnation.counter, right.index)
    }
}

extension FencingToken: CustomStringConvertible {
    public var description: String { "\(self.incarnation.counter).\(self.index)" }
}

/// A client's session with one partition: the place of the entry that opened it, and which of that entry's commands did.
public struct SessionID: Hashable, Comparable, Sendable {
    public var incarnation: GroupIncarnation
    public var index: LogIndex
    public var command: UInt16

    static let byteCount = 12 + 8 + 2

    public init(incarnation: GroupIncarnation, index: LogIndex, command: UInt16) {
        self.incarnation = incarnation
        self.index = index
        self.command = command
    }

    public static func < (left: SessionID, right: SessionID) -> Bool {
        (left.incarnation.counter, left.incarnation.id, left.index, left.command)
            < (right.incarnation.counter, right.incarnation.id, right.index, right.command)
    }
}

extension WireWriter {
    public mutating func write(_ token: FencingToken) {
        self.write(token.incarnation)
        self.write(token.index)
    }

    public mutating func write(_ session: SessionID) {
        self.write(session.incarnation)
        self.write(session.index)
        self.write(session.command)
    }
}

extension WireReader {
    public mutating func fencingToken() throws(WireError) -> FencingToken {
        FencingToken(incarnation: try self.groupIncarnation(), index: try self.read())
    }

    public mutating func sessionID() throws(WireError) -> SessionID {
        SessionID(incarnation: try self.groupIncarnation(), index: try self.read(), command: try self.read())
    }
}

extension SessionID: WordHashable {
    @inlinable public var hashWord: UInt64 { self.incarnation.id &+ self.index << 16 &+ UInt64(self.command) }
}
