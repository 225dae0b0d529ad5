internal import MeshWorkers

/// Finds out which code a worker's replica serves.
///
/// A connection does not name its replica. The replicas that start together have one revision, so the connections that
/// appear on its node while a replica starts have its code.
struct ReplicaCode {
    /// After this time, every run that the replica had taken before it retired is counted as open.
    private static let settleTime = Duration.seconds(2)

    private var earlier: Set<String>?
    private var isKnown = false
    private var instances: Set<String> = []
    private var retiredAt: ContinuousClock.Instant?
    private(set) var served: Set<AgentCode> = []

    var isRetired: Bool { self.retiredAt.map { ContinuousClock.now - $0 >= Self.settleTime } ?? false }

    /// `workers` are this node's connections of the same `kind: Worker`. The first call must precede the start.
    mutating func observe(_ workers: [WorkerView], isStarting: Bool) {
        guard !self.isKnown else { return }
        let earlier = self.earlier ?? Set(workers.map(\.instance))
        let own = workers.filter { !$0.draining && !earlier.contains($0.instance) }
        self.earlier = earlier
        self.instances = Set(own.map(\.instance))
        self.served = []
        for (agent, code) in own.flatMap({ $0.versions ?? [:] }) {
            if let version = code.name { self.served.insert(AgentCode(agent: agent, version: version)) }
        }
        self.isKnown = !isStarting && !own.isEmpty
    }

    /// Returns the instance ids of its connections.
    mutating func retire() -> Set<String> {
        self.retiredAt = self.retiredAt ?? .now
        return self.instances
    }
}
