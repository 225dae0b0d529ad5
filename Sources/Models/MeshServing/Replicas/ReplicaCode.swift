internal import MeshWorkers

/// Finds out which code a worker's replica serves.
///
/// An SDK of 0.4.0 does not name its replica. Such replicas that start together have one revision, so the nameless
/// connections that appear on its node while a replica starts have its code.
struct ReplicaCode {
    /// After this time, every run that the replica had taken before it retired is counted as open.
    private static let settleTime = Duration.seconds(2)

    private var earlier: Set<String>?
    private var isKnown = false
    private var instances: Set<String> = []
    private var retiredAt: ContinuousClock.Instant?
    private(set) var served: Set<AgentCode> = []
    private(set) var namesReplica = false

    var isRetired: Bool { self.retiredAt.map { ContinuousClock.now - $0 >= Self.settleTime } ?? false }

    /// `workers` are this node's connections of the same `kind: Worker`. The first call must precede the start.
    mutating func observe(_ workers: [WorkerView], of replica: Int, isStarting: Bool) {
        guard !self.isKnown else { return }
        let earlier = self.earlier ?? Set(workers.map(\.instance))
        let named = workers.filter { $0.replica == String(replica) }
        let nameless = workers.filter { $0.replica == nil && !earlier.contains($0.instance) }
        let own = named.isEmpty ? nameless.filter { !$0.draining } : named
        self.namesReplica = !named.isEmpty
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
