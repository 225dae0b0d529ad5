/// What a replica knows about the others on its devices.
struct Neighbors: Sendable {
    /// Another replica has a reservation on one of its devices.
    private(set) var exist = false
    /// One that got its devices earlier is still starting, and the two must not start at the same time.
    private(set) var mustWait = false
    /// The reservations of those that were starting at the same time, by their ids.
    private var starting: [Int: Int] = [:]

    var startingBytes: Int { self.starting.values.reduce(0, +) }

    mutating func update(for entry: Ledger.Replica, in ledger: Ledger, deployment: (String) -> Deployment?) {
        // These engines size themselves by the memory that is free while they load, so nothing else may allocate then.
        func startsAlone(_ replica: Ledger.Replica) -> Bool {
            [.tgi, .ollama].contains(deployment(replica.key)?.model?.engine)
        }
        let others = ledger.replicas.filter { $0.id != entry.id && $0.sharesDevice(with: entry) }
        (self.exist, self.mustWait) = (!others.isEmpty, false)
        for other in others where entry.isStarting && other.isStarting {
            if !startsAlone(entry), !startsAlone(other) {
                self.starting[other.id] = other.bytes
            } else if (other.assignedAt ?? other.createdAt, other.id) < (entry.assignedAt ?? entry.createdAt, entry.id)
            {
                self.mustWait = true
            }
        }
    }
}
