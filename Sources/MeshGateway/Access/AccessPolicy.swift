internal import MeshCore
package import MeshEngine
internal import MeshJournal

/// Who may use the gateway besides the holder of a listener's token, and from where.
public struct AccessPolicy: Sendable {
    public var keys: APIKeys?
    public var jwt: JWTVerifier?
    /// The origins of web pages that may call the API, besides the node's own. `*` allows all.
    public var origins: [String] = []
    /// The scheme, host and port under which clients reach the node.
    public var publicURL: String?
    /// A request without a token derives the secret of its webhook from this one.
    package var adminToken: String?
    /// Gets the requests that are administrative changes.
    package var audit: AuditLog?

    /// Until the node has joined, it may lack definitions and API keys, or hold outdated ones.
    var isJoining: @Sendable () -> Bool = { false }

    /// Shared by the listeners.
    let usersRequests = UsersPlaces(for: "open requests")
    private let rates = RateLimiter()
    private let fallbackRates = RateLimiter()
    private let userRates = RateLimiter()

    /// Nil for a gateway without a mesh, which has no keys either.
    var namespaces: Namespaces? { self.keys?.namespaces }

    public init() {}

    /// Clients retry a 503, whereas the 404 or 401 that they might get instead is final.
    func requireJoined() throws(MeshError) {
        guard self.isJoining() else { return }
        throw MeshError(
            .unavailable, "this node has not joined its mesh yet", hint: "try again, or ask another member",
            retryAfter: .seconds(1))
    }

    /// The user comes first, so that one who is over the limit takes nothing from the others of the key.
    func countOnThisNode(_ credential: Credential) throws(MeshError) {
        try self.countForUser(credential, requests: 1)
        try self.rates.admit(credential)
    }

    func countForUser(_ credential: Credential, requests count: Int) throws(MeshError) {
        guard let limit = credential.userRequestsPerMinute, let user = credential.caller.userKey else { return }
        guard count < limit || count == 1 else {
            throw MeshError(
                .tooLarge, "the batch has more than the \(limit) messages that a user may send in a minute",
                hint: "send smaller batches")
        }
        try self.userRates.admit(count, of: user, named: "each user", perMinute: limit)
    }

    /// Counts a request against the caller's limits. While the mesh's count cannot be reached, this node keeps its own.
    func count(_ credential: Credential) async throws(MeshError) {
        try self.countOnThisNode(credential)
        guard let id = credential.caller.id, let limit = credential.meshRequestsPerMinute else { return }
        let wait = await self.namespaces.map(MeshRates.init)?.wait(for: id, perMinute: limit)
        guard let wait else {
            return try self.fallbackRates.admit(Credential(caller: credential.caller, requestsPerMinute: limit))
        }
        guard wait > .zero else { return }
        throw MeshError(
            .overloaded, "\(id) is limited to \(limit) requests per minute in the whole mesh", hint: "retry later",
            retryAfter: wait)
    }
}
