internal import MeshAPI
internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

/// Reads the stored records of actors from several partitions, in the order of their paths.
///
/// Paths are spread evenly, so each round reads a little more than a partition's share of the page. Hidden prefixes may
/// hold millions of actors, and the scan jumps over them.
struct ActorScan: Sendable {
    typealias Found = [(path: ActorPath, record: ActorRecord)]

    let node: PartitionNode
    let partitions: [Partition]
    let query: ActorQuery
    let hidden: [String]
    let count: Int
    /// A filter may pass over any number of actors.
    let deadline: Instant

    /// Passes on at least `count` records if there are as many, or nil at the deadline.
    func read(after cursor: String, found earlier: Found = [], done: @escaping @Sendable (Found?) -> Void) {
        guard MonotonicClock.now < self.deadline else { return done(nil) }
        let share = 3 * self.count / (2 * max(1, self.partitions.count)) + 8
        let reads = [PartitionKeys.busyActors, PartitionKeys.actorsAtRest].map { key in
            let start = cursor < self.query.prefix ? key(self.query.prefix) : key(cursor) + [0]
            return StateRead.range(prefix: key(self.query.prefix), start: start, limit: share, bytesMax: .max)
        }
        let gathering = Gathering<[StorageEntry]>(of: self.partitions.count) { lists in
            // Beyond the end of a full list, the others are not known to be next.
            let end = lists.filter { $0.count == share }.compactMap(\.last).map(Self.path).min()
            let found = earlier + lists.joined().compactMap { self.record($0, upTo: end) }
            guard let end, found.count < self.count else { return done(found) }
            // Paths sort before DEL.
            self.read(
                after: self.hidden.first(where: end.hasPrefix).map { $0 + "\u{7F}" } ?? end, found: found, done: done)
        }
        for partition in self.partitions { self.node.read(reads, of: partition, gathering.add) }
    }

    private static func path(of entry: StorageEntry) -> String {
        String(decoding: entry.key.dropFirst(), as: UTF8.self)
    }

    private func record(_ entry: StorageEntry, upTo end: String?) -> Found.Element? {
        let text = Self.path(of: entry)
        guard text <= end ?? text, let path = try? ActorPath(text),
            self.node.lists(path, for: self.query, hiding: self.hidden),
            let record = try? ActorRecord(decoding: entry.value)
        else { return nil }
        return (path, record)
    }
}
