/// An agent or a kind of actor that workers serve.
public enum WorkerTarget: Hashable, Codable, Sendable, CustomStringConvertible {
    case agent(String)
    case actor(String)

    public var description: String {
        switch self {
        case .agent(let name): "the agent \(name)"
        case .actor(let name): "the actor \(name)"
        }
    }
}

/// One attached worker process, as nodes tell each other and as the API shows it.
public struct WorkerView: Codable, Hashable, Sendable {
    public var instance: String
    /// The `kind: Worker` that started it.
    public var worker: String?
    /// The name of the node that it is attached to.
    public var node: String
    public var slots: Int
    /// Slots in use.
    public var busy = 0
    /// Actors that are active in it.
    public var activations = 0
    public var agents: [String]
    public var actors: [String]
    /// Its agents whose gate is closed.
    public var inactive: [String]
    public var draining = false

    public init(
        instance: String, worker: String?, node: String, slots: Int, agents: [String], actors: [String],
        inactive: [String]
    ) {
        self.instance = instance
        self.worker = worker
        self.node = node
        self.slots = slots
        self.agents = agents
        self.actors = actors
        self.inactive = inactive
    }

    func serves(_ target: WorkerTarget) -> Bool {
        switch target {
        case .agent(let name): !self.draining && self.agents.contains(name) && !self.inactive.contains(name)
        case .actor(let name): !self.draining && self.actors.contains(name)
        }
    }

    func hasRoom(for target: WorkerTarget) -> Bool {
        if case .agent = target, self.busy >= self.slots { return false }
        return self.serves(target)
    }

    /// Counts an execution of `target` that begins (1) or ends (-1).
    mutating func count(_ target: WorkerTarget, _ change: Int) {
        switch target {
        case .agent: self.busy = max(0, self.busy + change)
        case .actor: self.activations = max(0, self.activations + change)
        }
    }
}

/// What one node tells the others about its workers.
struct WorkerReport: Codable, Sendable {
    var node: String
    /// Random for each start of the node.
    var boot: UInt64
    var sequence: Int
    var workers: [WorkerView]
    /// The latest workers that have detached.
    var departed: [WorkerView]
    /// How many executions wait on this node for a worker.
    var waiting: [WorkerTarget: Int]
}
