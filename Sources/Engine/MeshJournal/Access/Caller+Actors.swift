package import MeshCore

// What a caller may do with actors. Its namespace is checked where an actor's is known.
extension Caller {
    /// Whether its role and its patterns let it call every actor of users.
    private var reachesAllActors: Bool {
        self.paths == nil && self.agents == nil && (self.role == .worker || self.role == .admin)
    }

    /// Whether it may call all these actors.
    package func reaches(_ scope: PathScope) -> Bool { self.paths?.covers(scope) ?? self.reachesAllActors }

    /// Whether it may erase this actor together with the actor's user.
    ///
    /// - Parameter namespace: the actor's.
    package func mayErase(actor path: ActorPath, in namespace: String?) -> Bool {
        guard self.browser == nil, self.sees(namespace: namespace) else { return false }
        return self.paths?.contains(path) ?? (self.role == .admin)
    }
}

/// The client for which an actor's turn has started a run. A stored format, like `JournalEntry`.
package struct TurnCaller: Codable, Equatable, Sendable {
    /// Its `Caller.id`.
    package var id: String
    /// It was a browser's token of that caller.
    package var isToken: Bool?

    private enum CodingKeys: String, CodingKey { case id, isToken }

    package init(id: String, isToken: Bool) { (self.id, self.isToken) = (id, isToken ? true : nil) }
}

extension RunRecord {
    /// The caller for which the run's code and tools act. All users of a backend share the key behind their tokens, and
    /// all callers of an actor share its worker's key, so neither is such a caller.
    package var actsFor: String? {
        guard self.tags?.actor != nil else { return self.owner }
        return self.tags?.turnCaller.flatMap { $0.isToken == true ? nil : $0.id }
    }
}
