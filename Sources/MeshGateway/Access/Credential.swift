internal import HTTPTypes
internal import MeshJournal

/// A caller that has shown who it is.
struct Credential: Sendable {
    static let admin = Credential(caller: .admin)

    var caller: Caller
    /// The same person as an observer or an approver, each in the namespace in which that role holds.
    var added: [Caller] = []
    /// The namespaces among which a person can choose, if there are several.
    var namespaces: [String] = []
    /// If it is an API key's.
    var key: APIKey?
    /// On each node, and in the whole mesh.
    var requestsPerMinute: Int?
    var meshRequestsPerMinute: Int?
    /// For the user of a token for actors, on each node.
    var userRequestsPerMinute: Int?
    /// Milliseconds since 1970.
    var expires: UInt64?
    /// Asked every second while a request is open. Nil if the credential holds for as long as the node runs.
    var isValid: (@Sendable () -> Bool)?

    /// The callers as which a request is tried, in order. Each try has one role and that role's namespace, so
    /// several roles never allow what none of them allows alone.
    ///
    /// An observer of the caller's whole namespace comes first, since its lists are longer.
    func callers(for route: Route) -> [Caller] {
        var callers = [self.caller]
        for var other in self.added where route.roles.contains(other.role) {
            // Patterns do not limit an admin, so it may list more than the observer.
            guard other.role == .observer, other.sees(namespace: self.caller.namespace),
                other.agents == self.caller.agents
            else {
                callers.append(other)
                continue
            }
            // It reads the caller's own sessions and memory, unless the request names an owner.
            other.id = self.caller.id
            callers.insert(other, at: 0)
        }
        return callers
    }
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
