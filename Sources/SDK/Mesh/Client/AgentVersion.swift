/// One version of an agent that workers serve. It can be retired once it has no open runs.
public struct AgentVersion: Decodable, Sendable {
    /// The agent's name.
    public let agent: String
    /// Nil for workers of an SDK that sends none.
    public let version: String?
    /// Whether a worker has named the version. Otherwise it is a digest of the source.
    public let isGiven: Bool
    /// How many workers serve it.
    public let workers: Int
    /// How many of its runs have not ended.
    public let open: Int
    /// How many of those are stalled.
    public let stalled: Int
    /// Whether it gets new runs.
    public let isCurrent: Bool
    /// Whether an operator has chosen it.
    public let isPinned: Bool

    private enum CodingKeys: String, CodingKey {
        case agent, version, workers, open, stalled
        case isGiven = "given"
        case isCurrent = "current"
        case isPinned = "pinned"
    }
}
