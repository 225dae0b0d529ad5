/// The memory that a replica needs on each of its devices, in bytes.
struct GPUNeed: Codable, Hashable, Sendable {
    /// The engine cannot start with less. Other replicas are evicted for it.
    var least: Int
    /// Assigned if a card has that room without an eviction.
    var wanted: Int
    /// The sizes between the two at which the engine gets a longer context. Other sizes would reserve memory in vain.
    var between: [Int] = []
    /// The names of the node's devices that the engine cannot use.
    var unusable: [String] = []

    /// The largest comes first, and `least` last.
    var sizes: [Int] { Set(self.between + [self.wanted]).filter { $0 > self.least }.sorted(by: >) + [self.least] }
}
