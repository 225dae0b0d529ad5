/// A commit that reached the forge through a push of a ticket's agent, which may therefore rewrite it. A stored format.
package struct OwnCommit: Codable, Sendable {
    /// For one ticket. An older commit counts as a colleague's.
    static let countMax = 1_000

    var id: String
    var parents: [String]

    private enum CodingKeys: String, CodingKey { case id, parents }
}

/// Keeps the agent's commits of one ticket for all runs and nodes. The newest come first.
package protocol OwnCommitStore: Sendable {
    func load() async throws -> [OwnCommit]
    func save(_ commits: [OwnCommit]) async throws
}
