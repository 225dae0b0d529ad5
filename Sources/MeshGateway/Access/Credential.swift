internal import MeshAgents

/// A caller that has shown who it is.
struct Credential: Sendable {
    static let admin = Credential(caller: .admin)

    var caller: Caller
    var requestsPerMinute: Int?
    /// Milliseconds since 1970.
    var expires: UInt64?
    /// Asked every second while a request is open. Nil if the credential holds for as long as the node runs.
    var isValid: (@Sendable () -> Bool)?
}

extension Route.Access {
    var roles: [Caller.Role] {
        switch self {
        case .anyone, .read: Caller.Role.allCases
        case .observe: [.observer, .admin]
        case .invoke: [.invoker, .worker, .admin]
        case .work: [.worker, .admin]
        case .admin: [.admin]
        }
    }
}
