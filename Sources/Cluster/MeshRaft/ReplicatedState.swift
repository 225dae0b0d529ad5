public import MeshCore

/// What a group replicates: a deterministic state machine (Schneider 1990) over committed entries.
///
/// At its start, and after a snapshot, it is given what it wants in memory (`resident`). Then the driver calls, for each
/// batch of entries and in this order: `missing`, `learn` for every key that it named, `apply`. Now and then it calls `flush`
/// and writes what came of all that was applied since, together with the index it reached: of a key that changes with every
/// entry only the last value has to be written. More may be applied before that write has ended, so what is in memory counts
/// before what the disk holds. Nothing here waits, and every replica that has applied the same entries holds the same bytes.
public protocol ReplicatedState: Sendable {
    /// What became of one entry.
    associatedtype Outcome: Sendable

    /// Prefixes of the keys that are told by `learn` before the first entry is applied, whole ranges in ascending order.
    static var resident: [[UInt8]] { get }

    /// The last applied entry, if the state records it. The driver treats a state that does not fit its log as damaged.
    var applied: LogIndex? { get }

    /// Keys whose values `apply` must know for these entries and that are not in memory, each once.
    ///
    /// Mutating, so that what was decoded to find out need not be decoded again.
    mutating func missing(for entries: [LogEntry]) -> [[UInt8]]
    /// What the disk holds under a key that was missing, nil if nothing; or under a resident one.
    mutating func learn(_ key: [UInt8], _ value: [UInt8]?) throws(WireError)
    /// Applies entries in order and says what became of each. Changes go to the batch, or are kept for `flush`.
    mutating func apply(_ entries: [LogEntry], into batch: inout StateBatch) -> [Outcome]
    /// About how many bytes are kept for it.
    var unflushedBytes: Int { get }
    /// Puts into the batch what was applied and is not in one yet.
    mutating func flush(into batch: inout StateBatch)
    /// Everything up to `index` is on the disk: what was kept in memory only because it was not may be forgotten.
    mutating func written(through index: LogIndex)
}

extension ReplicatedState {
    public static var resident: [[UInt8]] { [] }
    public var applied: LogIndex? { nil }
    public var unflushedBytes: Int { 0 }
    public mutating func flush(into batch: inout StateBatch) {}
}

/// Changes of one group's state that take effect together or not at all, in this order. Keys are relative to the group.
public struct StateBatch: Sendable {
    public enum Change: Hashable, Sendable {
        case put(key: [UInt8], value: [UInt8])
        case delete(key: [UInt8])
        /// All keys that begin with these bytes.
        case deletePrefix([UInt8])
    }

    public private(set) var changes: [Change] = []
    /// Keys and values together.
    public private(set) var byteCount = 0

    public init() {}

    public var isEmpty: Bool { self.changes.isEmpty }

    public mutating func put(_ key: [UInt8], _ value: [UInt8]) {
        self.changes.append(.put(key: key, value: value))
        self.byteCount += key.count + value.count
    }

    public mutating func delete(_ key: [UInt8]) {
        self.changes.append(.delete(key: key))
        self.byteCount += key.count
    }

    public mutating func deletePrefix(_ prefix: [UInt8]) {
        self.changes.append(.deletePrefix(prefix))
        self.byteCount += prefix.count
    }
}
