public import MeshCore
internal import MeshRaft

/// The activations that count against a node's limit.
public struct ActivationCensus: Hashable, Sendable {
    public var busy = 0
    /// Since when each of the others has been idle, in no order.
    public var idleSince: [Instant] = []

    public init() {}

    public var count: Int { self.busy + self.idleSince.count }

    public mutating func add(_ other: ActivationCensus) {
        self.busy += other.busy
        self.idleSince += other.idleSince
    }
}

// The lead's part in the node's limit on activations: the node takes a census of all its leads, and names a cutoff.
extension PartitionLead {
    /// All activations, also those that `evictable` leaves out. It takes constant time.
    public var activationCount: Int { self.activations.count }

    public var evictable: ActivationCensus {
        var census = ActivationCensus()
        for path in self.activations.values {
            guard let slot = self.slots[path], slot.kind.isEvictable else { continue }
            if let since = slot.idleSince { census.idleSince.append(since) } else { census.busy += 1 }
        }
        return census
    }

    mutating func evict(idleSince cutoff: Instant, into effects: inout Effects) {
        let paths = self.activations.values.filter { path in
            guard let slot = self.slots[path], slot.kind.isEvictable, let since = slot.idleSince else { return false }
            return since <= cutoff
        }
        guard !paths.isEmpty else { return }
        for path in paths.sorted() {
            self.slots[path]?.isInIdleQueue = false
            self.release(path, into: &effects)
        }
        // Their entries would stay until they are due, and a sweep would fill the queue with them.
        self.idle.keep { [slots = self.slots] in slots[$0]?.isInIdleQueue == true }
    }
}

extension ActorKind {
    /// System actors end after short idle times of their own. Programs have their own limit, and are slow to start.
    fileprivate var isEvictable: Bool { !self.isSystem && (!self.isPlaced || self.pool != nil) }
}
