internal import MeshAPI
internal import MeshEngine
internal import MeshRuns

/// Selects passages. Unset fields match all.
struct PassageFilter: Sendable {
    /// Holds an `EndUser.key`. Results do not show it.
    static let userKey = "meshnode_user"

    var scope: String?
    var metadata: [String: String] = [:]

    /// As the metadata of a point in an external store.
    var fields: [String: String] {
        self.metadata.merging(self.scope.map { [VectorPoint.scopeKey: $0] } ?? [:]) { $1 }
    }

    func matches(_ batch: VectorBatch) -> Bool {
        (self.scope == nil || batch.scope == self.scope)
            && self.metadata.allSatisfy { batch.metadata[$0]?.string == $1 }
    }
}

/// The part of an agent's semantic memory that a run adds to and recalls.
struct MemoryScope: Sendable {
    private let session: String?
    private let user: EndUser?
    /// The scope of such a run without a user.
    private let base: String

    init(_ agent: String, isPerSession: Bool, session: String?, owner: String?, user: EndUser? = nil) {
        (self.session, self.user) = (session, user)
        // No agent's name has a colon or an at sign.
        self.base = (owner.map { digest($0) + ":" } ?? "") + (isPerSession ? "\(agent)/\(session ?? "")" : agent)
    }

    var name: String { (self.user.map { $0.key + "@" } ?? "") + self.base }

    var metadata: [String: JSONValue] {
        ["session": self.session, PassageFilter.userKey: self.user?.key].compactMapValues { $0.map(JSONValue.string) }
    }

    /// What the session stored while it had no user.
    var unnamed: PassageFilter { PassageFilter(scope: self.base, metadata: ["session": self.session ?? ""]) }

    var recalled: [PassageFilter] {
        [PassageFilter(scope: self.name)] + (self.user != nil && self.session != nil ? [self.unnamed] : [])
    }
}
