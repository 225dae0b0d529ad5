internal import MeshAPI
internal import MeshCore
internal import MeshRunActors
internal import MeshStore

/// The start of an idempotency key that names partitions. The key's run lies in one of them.
///
/// A client puts it before its own random keys, so that the node that executes their runs also leads them. The id
/// depends on the key alone, so a repeat finds its run wherever the leaders are by then. This is a stored format.
enum KeyPrefix {
    /// The random digits make it unlikely that a caller's own key begins like this.
    private static let marker = "near-7c41e9b05d2a-"
    private static let partitionsMax = 8

    /// Names a few of the partitions, at random. Nil if there are none.
    static func naming(_ partitions: [Partition]) -> String? {
        guard !partitions.isEmpty else { return nil }
        let all = partitions.sorted()
        let first = Int.random(in: partitions.indices)
        let named = (all[first...] + all[..<first]).prefix(Self.partitionsMax)
        return Self.marker + named.map { String($0.index) }.joined(separator: ".") + "-"
    }

    /// Moves the id that was derived from a key into one of the key's partitions, if it names any.
    static func place(_ id: String, ofKey key: String, in placement: Placement) -> String {
        guard key.utf8.starts(with: Self.marker.utf8) else { return id }
        let named = key.dropFirst(Self.marker.count).prefix { $0 != "-" }.split(separator: ".")
            .compactMap { UInt16($0) }.filter { Int($0) < placement.partitions }
        guard !named.isEmpty, let draw = Int(id.prefix(4), radix: 16) else { return id }
        return placement.id(like: id, in: Partition(index: named[draw % named.count]))
    }
}

extension AgentService {
    /// For a client's next keys. Nil if their runs would gain nothing from being led by this node.
    package func keyPrefix(for agent: String) -> String? {
        guard case let partitions = self.engine.dispatcher.partitionsToSuggest(for: agent), !partitions.isEmpty,
            self.engine.executor.isHome(of: agent)
        else { return nil }
        return KeyPrefix.naming(partitions)
    }
}
