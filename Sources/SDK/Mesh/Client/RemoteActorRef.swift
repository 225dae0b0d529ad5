internal import MeshAPI
public import MeshActors
internal import MeshClient
internal import MeshRuns
internal import NIOHTTP1

extension NodeClient {
    /// The virtual actor of `type` on the mesh, with one key for each placeholder of its path.
    public func actor<Actor: VirtualActor>(_ type: Actor.Type, _ keys: String...) throws(ActorError)
        -> RemoteActorRef<Actor>
    {
        RemoteActorRef(path: try type.path(for: keys), client: self)
    }

    /// With `withPosition`, it returns an object with the reply as `value`, and the `position`.
    func send(
        _ request: NodeAPI.Request, toActor path: String, key: String?, timeout: Duration?, withPosition: Bool = false
    ) async throws -> ExactJSON {
        try TypedTurn.forbid("send to \(path)", instead: "context.send")
        let name = timeout == nil ? "tell" : withPosition ? "ask_position" : "ask"
        return try await ClientCalls.once(name, path: request.path, body: request.body) {
            () async throws -> ExactJSON in
            let answer = try await self.sendOnce(request, key: key, timeout: timeout)
            guard let json = try? JSON.decode(ExactJSON.self, from: answer.body) else {
                throw AgentError(.invalidResponse, "the response of \(path) is not JSON")
            }
            guard withPosition else { return json }
            return [
                "value": json,
                "position": answer.headers.first(name: "Meshnode-Position").map(ExactJSON.string) ?? .null,
            ]
        }
    }
}

/// A reference to one path of a virtual actor on a mesh. Each message has its effect once, even if a node fails.
public struct RemoteActorRef<Actor: VirtualActor>: Sendable {
    /// The path, such as `/carts/ann`.
    public let path: String
    fileprivate let client: NodeClient

    /// Sends a message, and returns once it is durable.
    public func tell(_ message: Actor.Message) async throws { try await self.tell(message, key: nil) }

    /// Sends a message, and returns once it is durable. A repeat with the same `key` sends no second message.
    public func tell(_ message: Actor.Message, key: String?) async throws {
        _ = try await self.send("send", message, key: key, timeout: nil)
    }

    /// Sends a message, and returns the reply. An error of the actor is thrown as `handler_failed`.
    public func ask(_ message: Actor.Message, timeout: Duration = .seconds(30)) async throws -> Actor.Reply {
        try await self.ask(message, timeout: timeout, key: nil)
    }

    /// Sends a message, and returns the reply. A repeat with the same `key` gets the reply of the first message.
    ///
    /// After a timeout or a lost connection, the error's details have the key as `idempotency_key`.
    public func ask(_ message: Actor.Message, timeout: Duration = .seconds(30), key: String?) async throws
        -> Actor.Reply
    {
        let reply = try await self.send("call", message, key: key, timeout: timeout)
        return try convert(reply, code: .invalidOutput, as: "the reply of \(self.path)")
    }

    private func send(_ verb: String, _ message: Actor.Message, key: String?, timeout: Duration?) async throws
        -> ExactJSON
    {
        let body = try ExactJSON(message, as: "the message to \(self.path)")
        return try await self.client.send(
            .init(post: body, to: "/v1/\(verb)\(self.path)"), toActor: self.path, key: key, timeout: timeout)
    }
}
