public import MeshWorkers

/// One version of one agent.
public struct AgentCode: Codable, Hashable, Sendable, CustomStringConvertible {
    var agent: String
    var version: String

    public init(agent: String, version: String) {
        self.agent = agent
        self.version = version
    }

    public var description: String { "\(self.agent)@\(self.version)" }
}

/// What a rollout must know about the attached workers and their runs.
public protocol WorkerFleet: Sendable {
    var hub: WorkerHub { get }

    /// The agents that a `kind: Worker` has registered.
    func agents(of worker: String) -> [String]
    /// Counts the open runs of the whole mesh, with the stalled ones. Versions without any are left out.
    func openRuns() async throws -> [AgentCode: Int]
}
