internal import MeshCore

/// Chooses the worker for an actor's next turn: by the message's method, then by version, and then by load.
struct ActorRouter {
    /// How many activations a node moves in a second to even out its workers, and how many at once after a rest.
    private static let moves = (rate: 10, burst: 20)
    /// A worker may have a fifth more than the mean, and this many on top. Balanced workers thus exchange nothing.
    private static let slack = 3
    private static let suspectsMax = 10_000
    private static let timeoutsMax = 100_000

    /// The time until which earlier moves have used the rate.
    private var movedUntil = ContinuousClock.now - .seconds(3_600)
    /// How often the worker of a message has died during its turn.
    private var crashes: [MessageID: Int] = [:]
    /// The messages whose last turn has timed out.
    private var timeouts: Set<MessageID> = []
    /// Suspects that the other nodes have not heard of. Any of them may host the message's next turn.
    var untold: [MessageID] = []

    /// - Parameter current: the worker that has the activation. The result names it if the activation should stay.
    mutating func route(
        _ wanted: ActorRoute, versions: ActorVersions?, among workers: [WorkerView], from current: String?,
        at now: ContinuousClock.Instant
    ) -> ActorRoute {
        var (route, peers) = Self.peers(for: wanted, versions: versions, among: workers)
        guard route.suspicion == 0, let own = peers.first(where: { $0.instance == current }) else { return route }
        let moves = Self.isOverloaded(own, among: peers) && self.takeMove(at: now)
        route.instance = moves ? peers.min { $0.activations < $1.activations }?.instance : own.instance
        return route
    }

    /// The worker for a new activation: one of this node, unless the activation would overload it.
    static func home(
        for wanted: ActorRoute, versions: ActorVersions?, among workers: [WorkerView], on node: String
    ) -> WorkerView? {
        let peers = self.peers(for: wanted, versions: versions, among: workers).workers
        let near = peers.filter { $0.node == node && !self.isOverloaded($0, among: peers, adding: 1) }
        return (near.isEmpty ? peers : near).min { $0.activations < $1.activations }
    }

    /// The part of a worker's activations that other workers should have, from 0 to 1.
    static func excess(
        of instance: String?, for wanted: ActorRoute, versions: ActorVersions?, among workers: [WorkerView]
    ) -> Double {
        let peers = self.peers(for: wanted, versions: versions, among: workers).workers
        guard let own = peers.first(where: { $0.instance == instance }) else { return peers.isEmpty ? 0 : 1 }
        guard self.isOverloaded(own, among: peers) else { return 0 }
        return 1 - Double(peers.reduce(0) { $0 + $1.activations }) / Double(peers.count * own.activations)
    }

    /// The route with the version that gets the activations, and its workers.
    private static func peers(
        for wanted: ActorRoute, versions: ActorVersions?, among workers: [WorkerView]
    ) -> (route: ActorRoute, workers: [WorkerView]) {
        var route = wanted
        let able = workers.filter { $0.frozen != true && wanted.admits($0) }
        route.version = (versions ?? ActorVersions()).current(
            among: able.compactMap { $0.actorCode?[route.name]?.version })
        return (route, able.filter(route.admits))
    }

    private static func isOverloaded(_ worker: WorkerView, among peers: [WorkerView], adding new: Int = 0) -> Bool {
        let sum = peers.reduce(new) { $0 + $1.activations }
        return worker.activations + new > sum * 6 / 5 / peers.count + Self.slack
    }

    private mutating func takeMove(at now: ContinuousClock.Instant) -> Bool {
        let period = Duration.seconds(1) / Self.moves.rate
        let next = max(self.movedUntil, now - period * Self.moves.burst) + period
        guard next <= now else { return false }
        self.movedUntil = next
        return true
    }

    /// As for runs: one death is ordinary, after two a message shares a worker with few other suspects, and then with none.
    func suspicion(of message: MessageID) -> Int {
        switch self.crashes[message] ?? 0 {
        case ..<2: 0
        case 2: 1
        default: AgentRoute.suspicionMax
        }
    }

    mutating func suspect(_ message: MessageID) {
        // The entries of messages that ended on another node, or as dead letters, are never cleared.
        if self.crashes[message] == nil, self.crashes.count >= Self.suspectsMax { _ = self.crashes.popFirst() }
        self.crashes[message, default: 0] += 1
    }

    func hasTimedOut(_ message: MessageID) -> Bool { self.timeouts.contains(message) }

    mutating func noteTimeout(of message: MessageID) {
        if self.timeouts.count >= Self.timeoutsMax { self.timeouts = [] }
        self.timeouts.insert(message)
    }

    mutating func clear(_ message: MessageID) {
        self.crashes[message] = nil
        self.timeouts.remove(message)
    }
}
