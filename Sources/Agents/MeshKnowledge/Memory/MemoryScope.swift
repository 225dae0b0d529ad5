package import MeshAPI
package import MeshJournal
internal import MeshRuns

/// Selects passages. Unset fields match all.
package struct PassageFilter: Sendable {
    /// Holds an `EndUser.key`. Results do not show it.
    package static let userKey = "meshnode_user"

    package var scope: String?
    package var metadata: [String: JSONValue] = [:]

    package init(scope: String? = nil, metadata: [String: JSONValue] = [:]) {
        self.scope = scope
        self.metadata = metadata
    }

    /// As the metadata of a point in an external store.
    package var fields: [String: JSONValue] {
        self.metadata.merging(self.scope.map { [VectorPoint.scopeKey: .string($0)] } ?? [:]) { $1 }
    }

    package func matches(_ batch: VectorBatch) -> Bool {
        (self.scope == nil || batch.scope == self.scope)
            && self.metadata.allSatisfy { ($0 == "source" ? .string(batch.source) : batch.metadata[$0]) == $1 }
    }
}

/// The part of an agent's semantic memory that a run adds to and recalls.
package struct MemoryScope: Sendable {
    private let session: String?
    private let user: EndUser?
    /// The scope of such a run without a user.
    private let base: String

    package init(_ agent: String, isPerSession: Bool, session: String?, owner: String?, user: EndUser? = nil) {
        self.session = session
        self.user = user
        // No agent's name has a colon or an at sign.
        self.base = (owner.map { digest($0) + ":" } ?? "") + (isPerSession ? "\(agent)/\(session ?? "")" : agent)
    }

    package var name: String { (self.user.map { $0.key + "@" } ?? "") + self.base }

    package var metadata: [String: JSONValue] {
        ["session": self.session, PassageFilter.userKey: self.user?.key].compactMapValues { $0.map(JSONValue.string) }
    }

    /// What the session stored while it had no user.
    package var unnamed: PassageFilter {
        PassageFilter(scope: self.base, metadata: ["session": .string(self.session ?? "")])
    }

    package var recalled: [PassageFilter] {
        [PassageFilter(scope: self.name)] + (self.user != nil && self.session != nil ? [self.unnamed] : [])
    }
}
