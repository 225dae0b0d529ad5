internal import MeshAPI
public import MeshCore
public import MeshPlacement
internal import Synchronization

extension WorkerHub {
    /// Whether every member knows contracts of actors and `ActorRoute`.
    public var knowsActorMethods: Bool { self.mesh.meshVersion >= MeshVersion.reliableActors }

    /// Like `WorkerActorSpec(definition)`, but decodes each spec once.
    public func spec(of definition: ActorDefinition) -> WorkerActorSpec? {
        guard case .named(WorkerActorSpec.kind, let bytes) = definition.handler else { return nil }
        if let known = self.state.withLock({ $0.actorSpecs[definition.name] }), known.bytes == bytes {
            return known.spec
        }
        guard let spec = WorkerActorSpec(definition) else { return nil }
        self.state.withLock { state in
            if state.actorSpecs.count >= 4_096 { state.actorSpecs = [:] }
            state.actorSpecs[definition.name] = (bytes, spec)
        }
        return spec
    }

    /// The attached workers that take the actors of a definition.
    public func workers(of definition: ActorDefinition) -> [WorkerView] {
        guard let spec = self.spec(of: definition) else { return [] }
        return self.workers.filter(ActorRoute(to: spec, at: definition.path).admits)
    }

    /// The instance that has the activation, if this node hosts it.
    public func worker(ofActor path: ActorPath) -> String? { self.state.withLock { $0.actorLinks[path]?.instance } }

    func route(_ wanted: ActorRoute, versions: ActorVersions?, from current: String?) -> ActorRoute {
        let node = self.mesh.name(of: self.mesh.localNode)
        return self.state.withLock { state in
            let workers = state.table.all
            return state.actorRouter.route(
                wanted, versions: versions, among: workers, from: current, on: node, at: .now)
        }
    }

    func hasWorker(for route: ActorRoute) -> Bool {
        self.state.withLock { $0.table.all }.contains { $0.frozen != true && route.admits($0) }
    }
}
