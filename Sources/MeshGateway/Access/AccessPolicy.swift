/// Who may use the gateway besides the holder of a listener's token, and from where.
public struct AccessPolicy: Sendable {
    public var keys: APIKeys?
    public var jwt: JWTVerifier?
    /// The origins of web pages that may call the API, besides the node's own. `*` allows all.
    public var origins: [String] = []
    /// The scheme, host and port under which clients reach the node.
    public var publicURL: String?

    /// Shared by the listeners.
    let rates = RateLimiter()

    public init() {}
}
