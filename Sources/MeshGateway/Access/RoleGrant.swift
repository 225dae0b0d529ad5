internal import MeshJournal

/// A role, with the namespace in which it holds. The highest role sorts first.
struct RoleGrant: Hashable, Comparable, Sendable {
    var role: Caller.Role
    /// Nil is the whole mesh.
    var namespace: String?

    /// Its role adds to another one.
    var adds: Bool { self.role == .observer || self.role == .approver }

    func covers(_ namespace: String?) -> Bool { self.namespace == nil || self.namespace == namespace }

    /// Whether the other grant adds nothing to this one.
    func includes(_ other: RoleGrant) -> Bool {
        self.covers(other.namespace) && (self.role == other.role || self.role == .admin)
    }

    static func < (left: RoleGrant, right: RoleGrant) -> Bool {
        (left.rank, left.namespace ?? "") < (right.rank, right.namespace ?? "")
    }

    private var rank: Int { Caller.Role.allCases.reversed().prefix { $0 != self.role }.count }
}
