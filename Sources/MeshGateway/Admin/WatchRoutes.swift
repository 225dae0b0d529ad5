internal import HTTPTypes
internal import HummingbirdCore
package import MeshAPI
internal import MeshCore
internal import MeshJournal
internal import MeshPlacement
package import MeshWorkers

/// An actor's latest state, as server-sent events.
package struct WatchRoutes: RouteGroup {
    private struct Event: Encodable {
        var path: String
        var version: UInt64
        var state: RawJSON
        /// The version of the code that stored the state, or null. Nil if the actor's leader does not say.
        var codeVersion: JSONValue?

        /// Takes the version of the code out of the state, whose first member it is. The rest keeps its bytes.
        init(of path: ActorPath, version: UInt64, stored: RawJSON) throws {
            (self.path, self.version, self.state) = (path.description, version, stored)
            guard let range = jsonMembers(of: stored.bytes)?[StatePatch.codeVersionKey] else { return }
            let rest = stored.bytes[range.upperBound...].drop { $0 == UInt8(ascii: ",") }
            self.codeVersion = try JSON.decode(JSONValue.self, from: stored.bytes[range])
            self.state = try JSON.decode(RawJSON.self, from: [UInt8(ascii: "{")] + Array(rest))
        }

        private enum CodingKeys: String, CodingKey {
            case path, version, state
            case codeVersion = "code_version"
        }
    }

    private static let watchersMax = 1_000
    /// The changes within this time become one event.
    private static let pause = Duration.milliseconds(50)
    /// Each of these tries waits for a leader for up to ten seconds.
    private static let failuresMax = 3

    private let mesh: any MeshClient
    private let hub: WorkerHub
    private let actors: any ActorOperations
    private let places = Permits(Self.watchersMax)

    package init(_ mesh: any MeshClient, _ hub: WorkerHub, _ actors: any ActorOperations) {
        self.mesh = mesh
        self.hub = hub
        self.actors = actors
    }

    package func register(in routes: inout Routes) {
        routes.add(.get, "/v1/watch/**", label: "watch", teams: .ownActor, access: .work) { request in
            let (path, caller) = (try ActorPath(request["**"]), request.caller)
            try self.check(caller, mayWatch: path)
            guard let place = self.places.take() else {
                throw MeshError(
                    .overloaded, "this node serves \(Self.watchersMax) watchers, which is its limit",
                    hint: "use another node, or retry later", retryAfter: .seconds(5))
            }
            let first = try await self.actors.state(of: path, unless: nil)
            return .eventStream { stream in
                defer { place.release() }
                try await self.follow(path, from: first, as: caller, into: &stream)
            }
        }
    }

    /// An error ends the stream. The client reconnects, and then gets it as a response.
    private func follow(
        _ path: ActorPath, from first: ActorSnapshot, as caller: Caller, into stream: inout EventStream
    ) async throws {
        var (snapshot, failures) = (first, 0)
        while failures < Self.failuresMax, (try? self.check(caller, mayWatch: path)) != nil {
            if let stored = snapshot.state.take() {
                var event = try Event(of: path, version: snapshot.version, stored: stored)
                // An admin of the mesh can read the stored state anyway, and may write it back.
                if !caller.isMeshAdmin { event.state = Self.redacted(event.state) }
                try await stream.send("state", id: String(event.version), json: event)
            }
            try await Task.sleep(for: Self.pause)
            do {
                snapshot = try await self.actors.state(of: path, unless: snapshot.digest)
                failures = 0
            } catch is MeshError { failures += 1 }
        }
    }

    private static func redacted(_ state: RawJSON) -> RawJSON {
        let value = state.value
        let redacted = Secrets.redactor.redact(value)
        return redacted == value ? state : RawJSON(redacted)
    }

    private func check(_ caller: Caller, mayWatch path: ActorPath) throws {
        guard caller.agents == nil else {
            throw AccessError(.forbidden, "a caller that is limited to agents may not watch actors")
        }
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
