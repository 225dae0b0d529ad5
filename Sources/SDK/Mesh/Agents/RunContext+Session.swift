internal import MeshAPI
public import MeshRuns

// What a run knows of its caller and its session.
extension RunContext {
    /// The name of the API key that started the run or its root, or `jwt:` and a JWT's subject. Nil for the admin token,
    /// and in one process. If an actor started the run, it is the caller of that turn, and nil unless that was a key
    /// or a JWT.
    public var owner: String? {
        self.worker?.start.actor == nil ? self.worker?.start.owner : self.worker?.start.actorOwner?.string
    }

    /// The files that Python agents have below `/state`.
    public var state: StateFiles { StateFiles(run: self.worker) }

    /// The messages of the session's last `count` exchanges, oldest first. A run without a session has none.
    public func history(_ count: Int = 50) async throws -> [SessionMessage] {
        guard count >= 0 else { throw AgentError(.invalidArgument, "the count of exchanges must not be negative") }
        return try await self.worker?.history(count) ?? []
    }
}

/// A message of a session's conversation. Each completed run adds its input and its output.
public struct SessionMessage: Codable, Hashable, Sendable {
    /// Such as `user` or `assistant`.
    public var role: String
    /// The text. An input or an output that is no text appears as JSON.
    public var content: String
}
