/// The identity behind a request.
public struct Caller: Sendable {
    public enum Role: String, Codable, Sendable, CaseIterable { case observer, invoker, worker, admin }

    /// The node's own token, the Unix socket, and the daemon itself.
    public static let admin = Caller(id: nil, role: .admin)

    /// The name of an API key or the subject of a JWT.
    public var id: String?
    public var role: Role

    public init(id: String?, role: Role) {
        self.id = id
        self.role = role
    }
}
