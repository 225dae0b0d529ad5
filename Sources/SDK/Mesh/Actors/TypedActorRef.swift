internal import MeshAPI
public import MeshActors
internal import MeshClient
internal import MeshSupport

extension NodeClient {
    /// The actor of `type` on the mesh, with one key for each placeholder of its path.
    public func actor<Actor: ActorInterface>(_ type: Actor.Type, _ keys: String...) throws(ActorError)
        -> TypedActorRef<Actor>
    {
        TypedActorRef(path: try type.path(for: keys), client: self)
    }
}

/// A reference to one path of an actor with methods. Each call has its effect once, even if a node fails.
public struct TypedActorRef<Actor: ActorInterface>: Sendable {
    /// The path, such as `/accounts/ann`.
    public let path: String
    let client: NodeClient

    /// Calls a method, and returns its reply. A repeat with the same `key` gets the outcome of the first call.
    ///
    /// - Throws: An `AgentError` with the code of the actor's refusal, or with `handler_failed` after its last fault.
    ///   After a timeout or a lost connection, the error's details have the key as `idempotency_key`.
    @discardableResult
    public func ask<Call: ActorCall<Actor>>(_ call: Call, timeout: Duration = .seconds(30), key: String? = nil)
        async throws -> Call.Reply
    {
        let reply = try await self.client.send(
            self.request("call", call), toActor: self.path, key: key, timeout: timeout)
        return try convert(reply, code: .invalidOutput, as: "the reply of \(self.path)")
    }

    /// Like ``ask(_:timeout:key:)``, with the position at the end of the call's turn. The events after it are newer than
    /// the reply. The position is nil while the mesh has a node of 0.7.0.
    public func ask<Call: ActorCall<Actor>>(
        withPosition call: Call, timeout: Duration = .seconds(30), key: String? = nil
    ) async throws -> (value: Call.Reply, position: String?) {
        let answer = try await self.client.send(
            self.request("call", call), toActor: self.path, key: key, timeout: timeout, withPosition: true)
        let value: Call.Reply = try convert(
            answer["value"] ?? .null, code: .invalidOutput, as: "the reply of \(self.path)")
        return (value, answer["position"]?.string)
    }

    /// Sends a call, and returns once it is durable. A repeat with the same `key` sends no second one.
    public func tell(_ call: some ActorCall<Actor>, after delay: Duration? = nil, key: String? = nil) async throws {
        var request = try self.request("send", call)
        if let delay = try delay?.milliseconds(at: self.path, "the delay of a message") {
            request.headers.append((NodeClient.delayHeader, "\(delay)"))
        }
        _ = try await self.client.send(request, toActor: self.path, key: key, timeout: nil)
    }

    /// The current state and later ones, which may skip some. `initialState` supplies the fields that are not stored.
    public func watch<State: Codable & Sendable>(initialState: State) -> StateSequence<State> {
        StateSequence(path: self.path, client: self.client) { keys, _ in
            try decodeState(keys, over: fields(of: initialState)) as State
        }
    }

    /// The current state and later ones, which may skip some.
    ///
    /// A state of an older version passes through the migration of `code`, and stays stored as it is. Any other state
    /// that needs migrating throws `unmigrated_state`.
    public func watch(migratedBy code: Actor? = nil) -> StateSequence<Actor.State> where Actor: TypedActor {
        StateSequence(path: self.path, client: self.client) { [path] keys, event in
            try StoredState<Actor>.observed(
                keys, version: event["code_version"], among: event["versions"]?.array ?? [],
                isUnmigrated: event["unmigrated"] == .bool(true), at: path, migratedBy: code)
        }
    }

    private func request<Call: ActorCall>(_ verb: String, _ call: Call) throws -> NodeAPI.Request {
        NodeAPI.Request(post: try call.arguments(), to: "/v1/\(verb)\(self.path)?method=\(try Call.checkedName())")
    }
}

/// The states of an actor. It continues at another node if one fails, and never ends by itself.
public struct StateSequence<State: Codable & Sendable>: AsyncSequence, Sendable {
    /// Reads the states in order.
    public struct AsyncIterator: AsyncIteratorProtocol {
        fileprivate var events: ResumableEvents
        fileprivate let decode: @Sendable (JSONObject, _ event: ExactJSON) throws -> State
        fileprivate var version: String?

        /// Waits for a state with another version than the last.
        public mutating func next() async throws -> State? {
            while true {
                try Task.checkCancellation()
                // Each connection begins with the current state, which the reader may have already.
                guard let event = try await self.events.next()?.last(where: { $0.kind == "state" }),
                    exchange(&self.version, with: event.id) != event.id
                else { continue }
                guard let json = try? JSON.decode(ExactJSON.self, from: event.data), let keys = json["state"]?.object
                else {
                    throw AgentError(.invalidResponse, "the node sent an event without a state")
                }
                return try self.decode(keys, json)
            }
        }
    }

    fileprivate let path: String
    fileprivate let client: NodeClient
    fileprivate let decode: @Sendable (JSONObject, _ event: ExactJSON) throws -> State

    /// Starts reading.
    public func makeAsyncIterator() -> AsyncIterator {
        let events = ResumableEvents(
            "/v1/watch\(self.path)", after: "", from: self.client.failover, retryTime: NodeClient.retryTime,
            outageMax: NodeClient.retryTime)
        return AsyncIterator(events: events, decode: self.decode)
    }
}
