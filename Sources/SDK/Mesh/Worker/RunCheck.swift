/// What would become of an open run if the checked worker's code replayed it.
public struct RunCheck: Decodable, Sendable {
    /// The run's id.
    public let run: String
    /// The name of its agent.
    public let agent: String
    /// The version that the run has recorded.
    public let version: String?
    /// Nil if the code fits the run.
    public let stalled: RunStall?
    /// Whether a worker of the run's own version, other than the checked one, is attached. That one would get the run.
    public let isAttached: Bool

    private enum CodingKeys: String, CodingKey {
        case run, agent, version, stalled
        case isAttached = "attached"
    }
}
