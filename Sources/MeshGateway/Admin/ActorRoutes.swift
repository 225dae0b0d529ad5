internal import HTTPTypes
internal import HummingbirdCore
package import MeshAPI
internal import MeshCore
package import MeshEngine
internal import MeshJournal
internal import MeshPlacement
internal import MeshWorkers

/// The types of actors, and the repairs of one actor.
package struct ActorRoutes: RouteGroup {
    private let engine: Engine
    private let registry: WorkerRegistry
    private let actors: any ActorOperations

    package init(_ engine: Engine, _ registry: WorkerRegistry, _ actors: any ActorOperations) {
        self.engine = engine
        self.registry = registry
        self.actors = actors
    }

    package func register(in routes: inout Routes) {
        routes.add(.get, "/v1/actor-types", label: "actor-types", teams: .scoped, access: .observe) {
            .json(await self.types(for: $0.caller))
        }
        routes.add(
            .post, "/v1/actor-types/{name}/pin", label: "actor-types", teams: .scoped,
            options: [.body, .uninterrupted],
            on: self.engine
        ) { try await self.pin($0) }
        routes.add(.patch, "/v1/state/**", label: "state", teams: .ownActor, options: [.body, .uninterrupted]) {
            try await self.patch($0)
        }
        routes.add(
            .post, "/v1/actors/**", label: "actors", teams: .ownActor, query: ["message"], options: .uninterrupted
        ) {
            try await self.unblock($0)
        }
    }

    private func types(for caller: Caller) async -> ActorTypesView {
        let census = await self.actors.census()
        let definitions = self.engine.mesh.allDefinitions.actors.filter { caller.sees(namespace: $0.team) }
        let types = definitions.map { definition in
            var view = self.view(of: definition)
            view.waiting = census.waiting[definition.name] ?? 0
            view.dead_letters = census.deadLetters[definition.name] ?? 0
            return view
        }
        return ActorTypesView(types: types, missing: census.missing)
    }

    private func view(of definition: ActorDefinition) -> ActorTypeView {
        var view = ActorTypeView(name: definition.name, path: definition.path.description, handler: "exec")
        view.namespace = definition.team
        if case .exec(let exec) = definition.handler { view.timeout_ms = Int(exec.timeout.nanoseconds / 1_000_000) }
        guard let spec = self.registry.hub.spec(of: definition) else { return view }
        let workers = self.registry.hub.workers(of: definition)
        view.handler = "worker"
        view.description = spec.contract?.description
        view.version = spec.contract?.version
        view.pinned = spec.versions?.pinned
        view.versions = Set(workers.compactMap { $0.actorCode?[spec.name]?.version }).sorted()
        view.methods = (spec.contract?.methods ?? []).map { RawJSON(encoding: $0.shown).value }
        view.tables = spec.contract?.tables?.map { RawJSON(encoding: $0).value }
        view.state_schema = spec.contract?.stateSchema
        view.watchable = spec.contract?.watchable == true
        view.timeout_ms = spec.contract?.timeout.map { Int($0.nanoseconds / 1_000_000) }
        view.workers = workers.count
        return view
    }

    private func pin(_ request: RoutedRequest) async throws -> Response {
        let fields = try request.fields(["version", "force"], example: #"{"version": "2"}"#)
        guard let version = fields["version"], version == .null || version.string != nil else {
            throw MeshError(.invalidArgument, "'version' must be a string, or null to end the pin")
        }
        guard let isForced = (fields["force"] ?? .bool(false)).bool else {
            throw MeshError(.invalidArgument, "'force' must be true or false")
        }
        let name = request["name"]
        guard let definition = self.engine.mesh.definition(named: name), request.caller.sees(namespace: definition.team)
        else {
            throw MeshError(
                .notFound, "there is no actor type '\(printable(String(name.prefix(64))))'",
                hint: "'meshnode actors types' lists them")
        }
        try await self.registry.pin(actor: name, to: version.string, isForced: isForced)
        return Response(status: .noContent)
    }

    private func patch(_ request: RoutedRequest) async throws -> Response {
        struct Patched: Encodable {
            var path: String
            var version: UInt64
        }
        let path = try ActorPath(request["**"])
        guard !path.isReserved else {
            throw MeshError(.invalidArgument, "\(path) is built in, so only its messages can change its state")
        }
        let definition = try self.engine.mesh.allDefinitions.definition(ofActor: path)
        var patch = try request.statePatch()
        try patch.check(against: definition)
        do {
            let version = try await self.actors.patch(path, patch)
            return .json(Patched(path: path.description, version: version), headers: [.eTag: "\"\(version)\""])
        } catch let error as MeshError where error.code == .conflict {
            throw HTTPFailure(.preconditionFailed, error.code.rawValue, error.message, hint: error.hint)
        }
    }

    private func unblock(_ request: RoutedRequest) async throws -> Response {
        let (text, verb) = request.actorAndVerb
        guard ["retry", "skip", "restore"].contains(verb) else {
            throw MeshError(.notFound, "the actor's path must be followed by :retry, :skip or :restore")
        }
        let path = try ActorPath(text)
        let message: String? = request.query["message"].map { String($0) }
        guard message == nil || verb == "skip" else { throw MeshError(.invalidArgument, "only :skip takes a message") }
        if verb == "restore", let actors = self.engine.mesh.administration {
            return .json(try await actors.restore(path))
        }
        let id = verb == "skip" ? try await self.actors.skip(path, message: message) : try await self.actors.retry(path)
        return .json(["path": path.description, "message_id": id])
    }
}

extension DefinitionTable {
    /// The definitions of actors, by name.
    var actors: [ActorDefinition] {
        self.entries.compactMap(\.definition).filter { $0.kind == ActorDefinition.actorKind }
    }

    func definition(ofActor path: ActorPath) throws(MeshError) -> ActorDefinition {
        guard let definition = self.resolve(path)?.definition else {
            throw MeshError(.notFound, "no definition matches \(path)", hint: "'meshnode actors types' lists them")
        }
        return definition
    }
}
