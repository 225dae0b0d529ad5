/// A slice of the hash space. Their number is fixed when the mesh is created.
public struct Partition: Hashable, Comparable, Sendable, CustomStringConvertible {
    public static let countDefault = 256

    public var index: UInt16

    public init(index: UInt16) { self.index = index }

    public var description: String { "partition \(self.index)" }

    public static func < (left: Partition, right: Partition) -> Bool { left.index < right.index }
}

/// Where a path belongs: path to partition by a keyed hash, partition to nodes by rendezvous hashing.
///
/// Rendezvous (highest random weight; Thaler and Ravishankar 1998) moves only what a joining or dying node gains or
/// loses. Scores are integers; ties fall to the lower id, so every node computes the same ring.
public struct Placement: Hashable, Sendable {
    public let partitions: Int
    private let key: (UInt64, UInt64)

    /// The hash seed is the cluster id, which a restored mesh keeps.
    public init(cluster: ClusterID, partitions: Int = Partition.countDefault) {
        precondition(1...Int(UInt16.max) ~= partitions, "\(partitions) partitions")
        self.partitions = partitions
        self.key = (cluster.high, cluster.low)
    }

    public static func == (left: Placement, right: Placement) -> Bool {
        left.partitions == right.partitions && left.key == right.key
    }

    public func hash(into hasher: inout Hasher) {
        hasher.combine(self.key.0)
        hasher.combine(self.key.1)
        hasher.combine(self.partitions)
    }

    public func partition(of path: ActorPath) -> Partition {
        let hash = sipHash24(path.description.utf8, key: self.key)
        return Partition(index: UInt16(hash % UInt64(self.partitions)))
    }

    /// Five hexadecimal digits that complete `prefix`, the start of a canonical path, to a path in `partition`.
    ///
    /// It tries about as many endings as there are partitions. Nil if none of them fits, which is very unlikely.
    public func ending(of prefix: String, in partition: Partition) -> String? {
        let digits = Array("0123456789abcdef".utf8)
        var path = Array(prefix.utf8) + [0, 0, 0, 0, 0]
        let last = path.count - 1
        for number in 0..<1 << 20 {
            for place in 0..<5 { path[last - place] = digits[(number >> (4 * place)) & 15] }
            if sipHash24(path, key: self.key) % UInt64(self.partitions) == UInt64(partition.index) {
                return String(decoding: path.suffix(5), as: UTF8.self)
            }
        }
        return nil
    }

    /// The ring of a partition: all nodes, best first.
    public func ring(of partition: Partition, among nodes: [NodeID]) -> [NodeID] {
        var scored: [(score: UInt64, node: NodeID)] = nodes.map { (self.score(partition, $0), $0) }
        scored.sort { left, right in
            guard left.score == right.score else { return left.score > right.score }
            return left.node < right.node
        }
        return scored.map(\.node)
    }

    /// The first of the ring.
    public func owner(of partition: Partition, among nodes: [NodeID]) -> NodeID? {
        nodes.max { left, right in
            let (a, b) = (self.score(partition, left), self.score(partition, right))
            return a != b ? a < b : left > right
        }
    }

    public func score(_ partition: Partition, _ node: NodeID) -> UInt64 {
        sipHash24(words: node.high, node.low, key: (self.key.0 ^ UInt64(partition.index), self.key.1))
    }
}
