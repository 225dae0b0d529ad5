internal import HTTPTypes
internal import MeshEngine

/// A caller that has shown who it is.
struct Credential: Sendable {
    static let admin = Credential(caller: .admin)

    var caller: Caller
    /// On each node, and in the whole mesh.
    var requestsPerMinute: Int?
    var meshRequestsPerMinute: Int?
    /// Milliseconds since 1970.
    var expires: UInt64?
    /// Asked every second while a request is open. Nil if the credential holds for as long as the node runs.
    var isValid: (@Sendable () -> Bool)?
}

extension Route {
    var roles: [Caller.Role] {
        switch self.access {
        case .anyone: Caller.Role.allCases
        case .read: [.observer, .invoker, .worker, .admin]
        case .observe: [.observer, .admin]
        case .answer: self.method == .get ? Caller.Role.allCases : [.approver, .invoker, .worker, .admin]
        case .invoke: [.invoker, .worker, .admin]
        case .work: [.worker, .admin]
        case .admin: [.admin]
        }
    }
}
