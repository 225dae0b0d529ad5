internal import MeshAPI
internal import MeshClient

extension NodeClient {
    /// Creates a token with which a browser calls the browser methods of some actors, and listens to their events.
    ///
    /// - Parameters:
    ///   - paths: the exact paths of actors, such as the `path` of a ``TypedActorRef``.
    ///   - patterns: paths in which `*` stands for any one segment. Put no user's input into them.
    ///   - user: the end user, whom the actors see as their caller.
    ///   - claims: what else the actors should know of the caller, up to 2 KiB as JSON.
    ///   - lifetime: how long it is valid, rounded down to seconds. Nil takes the node's default.
    public func createToken(
        paths: [String] = [], patterns: [String] = [], user: String, claims: [String: JSONValue] = [:],
        expiresAfter lifetime: Duration? = nil
    ) async throws -> String {
        let actors = paths.map { ["path": .string($0)] as ExactJSON } + patterns.map(ExactJSON.string)
        var body: Frame = ["actors": .array(actors), "user": .string(user)]
        if !claims.isEmpty { body["claims"] = JSONValue.object(claims).exact }
        body["expires_in"] = lifetime.map { .integer(Int($0.components.seconds)) }
        // `send` would record the token in the journal of a run.
        let answer = try await self.exchange(.init(post: .object(body), to: "/v1/tokens"), isRepeatable: true)
        guard let token = answer["token"]?.string else {
            throw AgentError(.invalidResponse, "the node's response has no token")
        }
        return token
    }
}
