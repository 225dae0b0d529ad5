internal import MeshWorkers

/// The code that a worker's replica serves, as the connections that name the replica report it.
struct ReplicaCode {
    /// After this time, every run that the replica had taken before it retired is counted as open.
    private static let settleTime = Duration.seconds(2)

    private var isKnown = false
    private var instances: Set<String> = []
    private var retiredAt: ContinuousClock.Instant?
    private(set) var served: Set<AgentCode> = []

    var isRetired: Bool { self.retiredAt.map { ContinuousClock.now - $0 >= Self.settleTime } ?? false }

    /// `workers` are this node's connections of the same `kind: Worker`.
    mutating func observe(_ workers: [WorkerView], of replica: Int, isStarting: Bool) {
        guard !self.isKnown else { return }
        let own = workers.filter { $0.replica == String(replica) }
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
