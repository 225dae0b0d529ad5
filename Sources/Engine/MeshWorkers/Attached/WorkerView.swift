/// An agent or a kind of actor that workers serve.
public enum WorkerTarget: Hashable, Codable, Sendable, CustomStringConvertible {
    case agent(String)
    case actor(String)
    case route(AgentRoute)
    /// The actors of a deployed worker. A count of what waits for it includes its runs.
    case deployed(worker: String)
    case actorRoute(ActorRoute)

    /// Reports name all routes to an agent or an actor in this way, which every release can read.
    var general: WorkerTarget {
        switch self {
        case .route(let route): .agent(route.agent)
        case .actorRoute(let route): route.general
        case .agent, .actor, .deployed: self
        }
    }

    var suspicion: Int {
        switch self {
        case .route(let route): route.suspicion
        case .actorRoute(let route): route.suspicion
        case .agent, .actor, .deployed: 0
        }
    }

    var isActor: Bool {
        switch self {
        case .actor, .deployed, .actorRoute: true
        case .agent, .route: false
        }
    }

    /// The targets under which an execution counts while it waits.
    var counted: [WorkerTarget] {
        guard case .route(let route) = self, let release = route.release else { return [self.general] }
        return [self.general, .deployed(worker: release.description)]
    }

    public var description: String {
        switch self {
        case .agent(let name): "the agent \(name)"
        case .actor(let name): "the actor \(name)"
        case .actorRoute(let route): "the actor \(route.name)"
        case .deployed(let worker): "the worker \(worker)"
        case .route(let route): "the agent \(route.agent)"
        }
    }
}

/// One attached worker process, as nodes tell each other and as the API shows it.
public struct WorkerView: Codable, Hashable, Sendable {
    public var instance: String
    /// The `kind: Worker` that started it.
    public var worker: String?
    /// The id of that worker's replica. Nil if its `hello` names none.
    public var replica: String?
    /// Only of a worker that `meshnode deploy` has defined.
    package var release: ReleaseID?
    /// The name of the node that it is attached to.
    public var node: String
    /// That of its key.
    public var namespace: String?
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
    /// By agent.
    public var versions: [String: WorkerVersion]?
    /// The code that it serves, by the actor's name. Nil if it serves no actor.
    public var actorCode: [String: ActorCode]?
    /// It hands out outcomes in the journal's order.
    public var ordered: Bool?
    /// It sends warnings, and describes the step at which a run stalls.
    public var diagnostics: Bool?
    /// The further features of its `hello`, which the notes of a run may require.
    public var features: [String]?
    /// It has stopped answering, and gets no new work.
    public var frozen: Bool?
    /// It was replaced, and executes only the runs that need its version.
    public var retired: Bool?
    /// The sum of `AgentRoute.suspicion` over its executions.
    var suspicion: Int?

    private enum CodingKeys: String, CodingKey {
        case instance, worker, replica, release, node, namespace, slots, busy, activations, agents, actors, inactive,
            draining, versions, ordered, diagnostics, features, frozen, retired, suspicion
        case actorCode = "actor_code"
    }

    func serves(_ target: WorkerTarget) -> Bool {
        guard self.retired != true else { return self.servesInRetirement(target) }
        return switch target {
        case .agent(let name): !self.draining && self.agents.contains(name) && !self.inactive.contains(name)
        case .actor(let name): !self.draining && self.actors.contains(name) && self.release == nil
        case .deployed(let worker): !self.draining && !self.actors.isEmpty && self.worker == worker
        case .actorRoute(let route): route.admits(self)
        case .route(let route):
            self.serves(target.general) && route.release == self.release && route.admits(self.versions?[route.agent])
        }
    }

    func hasRoom(for target: WorkerTarget) -> Bool {
        if self.frozen == true || !target.isActor && self.busy >= self.slots { return false }
        if target.suspicion > 0, (self.suspicion ?? 0) + target.suspicion > AgentRoute.suspicionMax { return false }
        return self.serves(target)
    }

    /// Counts an execution of `target` that begins (1) or ends (-1).
    mutating func count(_ target: WorkerTarget, _ change: Int) {
        if target.isActor {
            self.activations = max(0, self.activations + change)
        } else {
            self.busy = max(0, self.busy + change)
        }
        let sum = (self.suspicion ?? 0) + change * target.suspicion
        self.suspicion = sum > 0 ? sum : nil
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
    /// Grows when anything but the `WorkerLoad` changes. Nil after a guess, so that no update fits.
    var roster: Int?
}
