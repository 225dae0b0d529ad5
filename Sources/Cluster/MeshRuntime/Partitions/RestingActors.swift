internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// Reads the records of one partition's idle actors from storage, page by page.
///
/// Hidden prefixes may hold millions of actors, so the scan jumps over them and they do not count against the limit.
struct RestingActors: Sendable {
    private static let pageCount = 256

    private let group: GroupID
    private let driver: PartitionSurroundings.Driver
    private let prefix: [UInt8]
    private let hidden: [[UInt8]]
    private let limit: Int

    init(group: GroupID, driver: PartitionSurroundings.Driver, prefix: String, hiding hidden: [String], limit: Int) {
        self.group = group
        self.driver = driver
        self.prefix = PartitionKeys.actorsAtRest(prefix)
        self.hidden = hidden.map(PartitionKeys.actorsAtRest)
        self.limit = limit
    }

    func read(done: @escaping @Sendable ([StorageEntry]) -> Void) {
        self.read(from: self.prefix, after: [], done: done)
    }

    private func read(
        from start: [UInt8], after earlier: [StorageEntry], done: @escaping @Sendable ([StorageEntry]) -> Void
    ) {
        let page = StateRead.range(prefix: self.prefix, start: start, limit: Self.pageCount, bytesMax: 1 << 20)
        self.driver.read([page], of: self.group) { answer in
            guard case .read(_, let lists) = answer, let entries = lists.first else { return done(earlier) }
            let found = earlier + entries.filter { self.hiddenPrefix(of: $0.key) == nil }
            guard entries.count == Self.pageCount, found.count < self.limit, let last = entries.last?.key else {
                return done(found)
            }
            // Paths are ASCII, so every key with the hidden prefix sorts before that prefix followed by 0xFF.
            self.read(from: self.hiddenPrefix(of: last).map { $0 + [0xFF] } ?? last + [0], after: found, done: done)
        }
    }

    private func hiddenPrefix(of key: [UInt8]) -> [UInt8]? { self.hidden.first { key.starts(with: $0) } }
}
