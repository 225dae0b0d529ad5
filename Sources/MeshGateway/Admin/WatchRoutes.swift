internal import HTTPTypes
internal import HummingbirdCore
package import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshPlacement
package import MeshWorkers

/// An actor's latest state, as server-sent events.
package struct WatchRoutes: RouteGroup {
    private static let watchersMax = 1_000
    /// Each of these tries waits for a leader for up to ten seconds.
    private static let failuresMax = 3
    /// So that the user of a token cannot take the places of all others.
    private static let usersWatchesMax = 50

    private let mesh: any MeshClient
    private let hub: WorkerHub
    private let actors: any ActorOperations
    private let places = Permits(Self.watchersMax)
    private let usersPlaces = UsersPlaces(for: "watches")

    package init(_ mesh: any MeshClient, _ hub: WorkerHub, _ actors: any ActorOperations) {
        self.mesh = mesh
        self.hub = hub
        self.actors = actors
    }

    /// Adds what tells a client whether the state has the form of its code: `versions` and `unmigrated`.
    private func withVersions(_ json: RawJSON, of event: StateEvent, at path: ActorPath) -> RawJSON {
        guard let spec = self.mesh.allDefinitions.resolve(path)?.definition.flatMap(self.hub.spec) else { return json }
        var json = json
        if event.codeVersion != nil, let seen = spec.versions?.seen { json = json.adding("versions", seen) }
        guard event.knowsCodeVersion, spec.isUnmigrated(storedBy: event.codeVersion, hasKeys: event.hasKeys) else {
            return json
        }
        return json.adding("unmigrated", true)
    }

    package func register(in routes: inout Routes) {
        routes.add(.get, "/v1/watch/**", label: "watch", teams: .ownActor, access: .work) { request in
            let (path, caller) = (try ActorPath(request["**"]), request.caller)
            try await request.hidingFaults { try self.check(caller, mayWatch: path) }
            let usersPlace = try self.usersPlaces.take(for: caller, limit: Self.usersWatchesMax)
            guard let place = self.places.take() else {
                throw MeshError(
                    .overloaded, "this node serves \(Self.watchersMax) watchers, which is its limit",
                    hint: "use another node, or retry later", retryAfter: .seconds(5))
            }
            let watch = try await request.hidingFaults { try await self.actors.watch(path) }
            return .eventStream { stream in
                defer { withExtendedLifetime(usersPlace) { place.release() } }
                try await self.follow(path, with: watch, as: caller, into: &stream)
            }
        }
    }

    /// A watch that has lost its right ends with the reason. After other errors the client reconnects, and then gets
    /// them as a response.
    private func follow(
        _ path: ActorPath, with watch: ActorWatch, as caller: Caller, into stream: inout EventStream
    ) async throws {
        var failures = 0
        while failures < Self.failuresMax {
            var event: StateEvent?
            do {
                event = try await watch.next()
                failures = 0
            } catch is MeshError { failures += 1 }
            do { try self.check(caller, mayWatch: path) } catch {
                let masked = caller.browser == nil ? nil : (error as? MeshError)?.forBrowser
                let failure = HTTPFailure(unexpected: masked ?? error)
                return try await stream.send(
                    "error", json: ["code": failure.code, "message": failure.message, "hint": failure.hint])
            }
            guard let event else { continue }
            // An admin of the mesh can read the stored state anyway, and may write it back.
            let json = self.withVersions(event.json(showsSecrets: caller.isMeshAdmin), of: event, at: path)
            try await stream.send("state", id: String(event.version), json: json)
        }
    }

    private func check(_ caller: Caller, mayWatch path: ActorPath) throws {
        guard !path.isReserved else {
            if caller.isMeshAdmin { return }
            throw AccessError(.forbidden, "only an admin may watch a path below /meshnode/")
        }
        let definition = try self.mesh.allDefinitions.definition(ofActor: path)
        let spec = self.hub.spec(of: definition)
        guard caller.sees(namespace: spec?.namespace), caller.role == .admin || spec?.contract?.watchable == true else {
            throw AccessError(
                .forbidden, "only an admin may watch \(path)", hint: "declare the actor \(definition.name) as watchable"
            )
        }
    }
}
