public import MeshCore

/// A leader's reign; at most one leader per term (Ongaro 2014, §3.3).
public typealias Term = UInt64
/// A place in the log; the first entry has index 1.
public typealias LogIndex = UInt64

/// One Raft group; 0 is the meta group.
public struct GroupID: Hashable, Comparable, Sendable {
    public var number: UInt32

    public init(_ number: UInt32) { self.number = number }

    public static func < (left: GroupID, right: GroupID) -> Bool { left.number < right.number }
}

/// Which history of a group this is. A new one begins only when somebody gives up what a lost quorum held; replicas of
/// different histories never talk.
public struct GroupIncarnation: Hashable, Sendable {
    public var counter: UInt32
    public var id: UInt64

    public init(counter: UInt32, id: UInt64) {
        self.counter = counter
        self.id = id
    }
}

/// A node's part in a group, since the entry that added it.
///
/// Removed and added again it is another replica: the first one's votes and acknowledgements must never be taken for the
/// second's, whose disk knows nothing of them.
public struct ReplicaID: Hashable, Comparable, Sendable {
    public var node: NodeID
    /// The index of the entry that added it; 0 for those that a group began with.
    public var addedAt: LogIndex

    public init(node: NodeID, addedAt: LogIndex) {
        self.node = node
        self.addedAt = addedAt
    }

    public static func < (left: ReplicaID, right: ReplicaID) -> Bool {
        (left.node, left.addedAt) < (right.node, right.addedAt)
    }
}

/// The last entry of a log, ordered by how up to date that log is: the later term wins, then the longer log (§3.6.1).
public struct LogPosition: Hashable, Comparable, Sendable {
    public var index: LogIndex
    public var term: Term

    public init(index: LogIndex, term: Term) {
        self.index = index
        self.term = term
    }

    public static let zero = LogPosition(index: 0, term: 0)

    public static func < (left: LogPosition, right: LogPosition) -> Bool {
        (left.term, left.index) < (right.term, right.index)
    }
}

/// One entry of the log.
public struct LogEntry: Hashable, Sendable {
    public enum Kind: UInt8, Sendable, CaseIterable {
        /// A new leader's first entry. With it, everything before it is committed too (§3.6.2, §6.4).
        case noop = 0
        /// Opaque to consensus.
        case command = 1
        /// A `ReplicaSet`, in force from the moment it is appended (§4.1).
        case configuration = 2
    }

    public static let payloadBytesMax = 4 << 20
    /// The largest payload that a node proposes, because one frame must carry its entry to a follower.
    public static let proposalBytesMax = PeerFrame.bytesMax - (64 << 10)
    /// The overhead of one entry, in bytes.
    public static let overheadBytes = 24

    public var index: LogIndex
    public var term: Term
    public var kind: Kind
    public var payload: [UInt8]

    public init(index: LogIndex, term: Term, kind: Kind, payload: [UInt8]) {
        self.index = index
        self.term = term
        self.kind = kind
        self.payload = payload
    }

    public var position: LogPosition { LogPosition(index: self.index, term: self.term) }
    /// Its size in windows and limits.
    public var byteCount: Int { self.payload.count + Self.overheadBytes }
}

extension GroupID: CustomStringConvertible { public var description: String { "group \(self.number)" } }
extension ReplicaID: CustomStringConvertible {
    public var description: String { "\(self.node.short)+\(self.addedAt)" }
}
extension LogPosition: CustomStringConvertible {
    public var description: String { "\(self.index)@\(self.term)" }
}

extension GroupID: WordHashable {
    @inlinable public var hashWord: UInt64 { UInt64(self.number) }
}

extension ReplicaID: WordHashable {
    @inlinable public var hashWord: UInt64 { self.node.hashWord &+ self.addedAt }
}
