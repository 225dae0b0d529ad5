internal import MeshAPI
public import MeshActors
internal import MeshClient
internal import MeshRuns

extension NodeClient {
    /// The virtual actor of `type` on the mesh, with one key for each placeholder of its path.
    public func actor<Actor: VirtualActor>(_ type: Actor.Type, _ keys: String...) throws(ActorError)
        -> RemoteActorRef<Actor>
    {
        RemoteActorRef(path: try type.path(for: keys), client: self)
    }
}

/// A reference to one path of a virtual actor on a mesh. Each message has its effect once, even if a node fails.
public struct RemoteActorRef<Actor: VirtualActor>: Sendable {
    /// The path, such as `/carts/ann`.
    public let path: String
    fileprivate let client: NodeClient

    /// Sends a message, and returns once it is durable.
    public func tell(_ message: Actor.Message) async throws {
        _ = try await self.client.send(self.request("send", message))
    }

    /// Sends a message, and returns the reply. An error of the actor is thrown as `handler_failed`.
    public func ask(_ message: Actor.Message, timeout: Duration = .seconds(30)) async throws -> Actor.Reply {
        var request = try self.request("call", message)
        request.headers.append(("Meshnode-Deadline-Ms", "\(timeout.timerMilliseconds)"))
        let reply = try await self.client.send(request, waitLimit: .milliseconds(timeout.timerMilliseconds))
        return try convert(reply, code: .invalidOutput, as: "the reply of \(self.path)")
    }

    private func request(_ verb: String, _ message: Actor.Message) throws -> NodeAPI.Request {
        NodeAPI.Request(
            post: try ExactJSON(message, as: "the message to \(self.path)"), to: "/v1/\(verb)\(self.path)",
            headers: [try NodeClient.idempotency(nil)])
    }
}
