/// What a replica knows about the others on its devices.
struct Neighbors: Sendable {
    /// Another replica has a reservation on one of its devices.
    private(set) var exist = false
    /// One that got its devices earlier is still starting, and the two must not start at the same time.
    private(set) var mustWait = false
    /// One has stopped during this replica's start, and so has freed memory.
    private(set) var haveFreedMemory = false
    /// The reservations of those that may have allocated during this replica's start, by their ids.
    private var allocating: [Int: Int] = [:]
    private var ids: Set<Int> = []

    var allocatingBytes: Int { self.allocating.values.reduce(0, +) }

    mutating func update(for entry: Ledger.Replica, in ledger: Ledger, deployment: (String) -> Deployment?) {
        // These engines size themselves by the memory that is free while they load, so nothing else may allocate then.
        func startsAlone(_ replica: Ledger.Replica) -> Bool {
            [.tgi, .ollama].contains(deployment(replica.key)?.model?.engine)
        }
        let others = ledger.replicas.filter { $0.id != entry.id && $0.sharesDevice(with: entry) }
        (self.exist, self.mustWait) = (!others.isEmpty, false)
        guard entry.isStarting else { return }
        let ids = Set(others.map(\.id))
        if others.contains(where: \.isStopping) || !self.ids.isSubset(of: ids) { self.haveFreedMemory = true }
        self.ids = ids
        // A worker or a custom command may load its model at its first request.
        for other in others where other.isReady && deployment(other.key)?.model?.engine == nil {
            self.allocating[other.id] = other.bytes
        }
        for other in others where other.isStarting {
            if !startsAlone(entry), !startsAlone(other) {
                self.allocating[other.id] = other.bytes
            } else if (other.assignedAt ?? other.createdAt, other.id) < (entry.assignedAt ?? entry.createdAt, entry.id)
            {
                self.mustWait = true
            }
        }
    }
}
