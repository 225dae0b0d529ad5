public import MeshCore
public import MeshRaft

/// Reads a snapshot as storage would, and keeps nothing.
public struct SnapshotCheck {
    private var receiver: SnapshotReceiver
    private var offset: UInt64 = 0

    public init(_ position: LogPosition, of group: GroupID) { self.receiver = SnapshotReceiver(position, of: group) }

    /// Whether all of it has come, with the right hash.
    public var isIntact: Bool { self.receiver.result != nil }

    /// Returns the entries that the chunk completes.
    public mutating func read(_ chunk: [UInt8]) -> [StorageEntry] {
        defer { self.offset += UInt64(chunk.count) }
        return self.receiver.receive(chunk, at: self.offset)
    }
}
