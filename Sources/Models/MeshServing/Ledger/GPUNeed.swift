/// The memory that a replica needs on each of its devices, in bytes.
struct GPUNeed: Codable, Hashable, Sendable {
    /// The engine cannot start with less. Other replicas are evicted for it.
    var least: Int
    /// Assigned if a card has that room without an eviction.
    var wanted: Int
}
