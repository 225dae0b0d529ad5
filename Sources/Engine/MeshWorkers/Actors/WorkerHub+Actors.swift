internal import MeshAPI
public import MeshCore
public import MeshPlacement
internal import Synchronization

extension WorkerHub {
    /// Like `WorkerActorSpec(definition)`, but decodes each spec once.
    public func spec(of definition: ActorDefinition) -> WorkerActorSpec? { self.served(definition)?.spec }

    func served(_ definition: ActorDefinition) -> ServedActor? {
        guard case .named(WorkerActorSpec.kind, _) = definition.handler else { return nil }
        if let known = self.state.withLock({ $0.servedActors[definition.name] }), known.definition == definition {
            return known
        }
        guard let actor = ServedActor(definition) else { return nil }
        self.state.withLock { state in
            if state.servedActors.count >= 4_096 { state.servedActors = [:] }
            state.servedActors[definition.name] = actor
        }
        return actor
    }

    /// The attached workers that take the actors of a definition.
    public func workers(of definition: ActorDefinition) -> [WorkerView] {
        guard let spec = self.spec(of: definition) else { return [] }
        return self.workers.filter(ActorRoute(to: spec, at: definition.path).admits)
    }

    /// The instance that has the activation, if this node hosts it.
    public func worker(ofActor path: ActorPath) -> String? { self.state.withLock { $0.actorWorkers[path] } }

    /// The other node that should host a new activation, because it has the worker for it. That worker counts the
    /// activation until its node's next report.
    func expectActivation(of actor: ServedActor) -> NodeID? {
        let name = self.mesh.name(of: self.mesh.localNode)
        return self.state.withLock { state in
            let home = ActorRouter.home(
                for: actor.anyWorker, versions: actor.spec.versions, among: state.table.all, on: name)
            guard let (node, worker) = state.table.remoteWorkers(where: { $0.instance == home?.instance }).first
            else { return nil }
            state.table.change(worker.instance, on: node) { $0.activations += 1 }
            return node
        }
    }

    func route(_ wanted: ActorRoute, versions: ActorVersions?, from current: String?) -> ActorRoute {
        self.state.withLock { state in
            let workers = state.table.all
            return state.actorRouter.route(wanted, versions: versions, among: workers, from: current, at: .now)
        }
    }

    /// For the turns that this node gives to a worker of another node.
    func gate(ofRemote instance: String) -> TurnGate {
        self.state.withLock { state in
            let gate = state.remoteGates[instance] ?? TurnGate()
            state.remoteGates[instance] = gate
            return gate
        }
    }

    /// Lets the turns that wait for room in a worker go to another.
    func reconsiderBacklogs() {
        let gates = self.state.withLock { state in
            let gates = state.connections.values.map(\.gate) + state.remoteGates.values
            let instances = Set(state.table.all.map(\.instance))
            state.remoteGates = state.remoteGates.filter { instances.contains($0.key) }
            return gates
        }
        for gate in gates { gate.reconsider() }
    }

    /// The message's worker has died during its turn.
    func suspect(_ message: MessageID) {
        self.state.withLock { state in
            state.actorRouter.suspect(message)
            state.actorRouter.untold.append(message)
        }
        self.news.fire()
    }

    /// Requests for the other nodes, each a JSON list of ids. A lost one only delays a suspect's isolation.
    func takeSuspectNews() -> [[UInt8]] {
        let ids = self.state.withLock { exchange(&$0.actorRouter.untold, with: []) }.map(\.description)
        return stride(from: 0, to: ids.count, by: 1_000).map { JSON.encode(Array(ids[$0...].prefix(1_000))) }
    }

    /// False if these bytes are no list of suspects.
    func take(suspects bytes: [UInt8]) -> Bool {
        guard bytes.first == UInt8(ascii: "["), let ids = try? JSON.decode([String].self, from: bytes) else {
            return false
        }
        self.state.withLock { state in
            for id in ids.compactMap({ MessageID($0) }) { state.actorRouter.suspect(id) }
        }
        return true
    }

    func hasLocalWorker(for route: ActorRoute) -> Bool {
        self.localWorkers.contains { $0.frozen != true && route.admits($0) }
    }

    func hasWorker(for route: ActorRoute) -> Bool {
        self.state.withLock { $0.table.all }.contains { $0.frozen != true && route.admits($0) }
    }
}
