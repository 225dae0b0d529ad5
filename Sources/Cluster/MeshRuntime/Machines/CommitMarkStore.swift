internal import MeshCore
internal import MeshRaft
internal import Synchronization

/// Keeps each replica's `CommitMark` on disk. Raft stores no commit index, so without the marks a restarted replica
/// would take acknowledged entries for uncommitted ones, and let a leader overwrite them.
final class CommitMarkStore: Sendable {
    private static let prefix = Array("committed/".utf8)
    /// A write costs an fsync, so marks that follow one closely wait for the next.
    private static let interval = Duration.milliseconds(100)

    private let storage: any Storage
    private let unwritten = Mutex<[GroupID: CommitMark]>([:])
    private let changes = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    init(storage: any Storage) { self.storage = storage }

    func recover() async throws -> [GroupID: CommitMark] {
        var marks: [GroupID: CommitMark] = [:]
        try await self.storage.read(StorageRange(prefix: Self.prefix)) { entry in
            let number = entry.key.suffix(4).reduce(UInt32(0)) { $0 << 8 | UInt32($1) }
            marks[GroupID(number)] = try CommitMark(bytes: entry.value)
        }
        return marks
    }

    func note(_ mark: CommitMark, of group: GroupID) {
        let isFirst = self.unwritten.withLock { unwritten in
            defer { unwritten[group] = mark }
            return unwritten.isEmpty
        }
        if isFirst { self.changes.continuation.yield() }
    }

    /// Writes marks until the task is cancelled.
    func run() async {
        for await _ in self.changes.stream {
            self.write()
            try? await Task.sleep(for: Self.interval)
        }
        self.write()
    }

    private func write() {
        var batch = StorageBatch()
        for (group, mark) in self.unwritten.withLock({ exchange(&$0, with: [:]) }) {
            var key = WireWriter(Self.prefix)
            key.write(group.number)
            batch.put(key.bytes, mark.bytes)
        }
        if !batch.isEmpty { self.storage.commit(batch) {} }
    }
}

extension CommitMark: ReplicaCodable {
    func write(to writer: inout WireWriter) {
        self.incarnation.write(to: &writer)
        self.position.write(to: &writer)
        writer.write(self.term)
        writer.write(UInt8(self.leader == nil ? 0 : 1))
        if let leader = self.leader { writer.write(leader) }
        writer.write(UInt8(self.isDiverged ? 1 : 0))
    }

    init(from reader: inout WireReader) throws(WireError) {
        self.init(
            incarnation: try reader.value(), position: try reader.value(), term: try reader.read(),
            leader: try reader.read(UInt8.self) == 1 ? try reader.nodeID() : nil)
        self.isDiverged = try reader.read(UInt8.self) == 1
    }
}
