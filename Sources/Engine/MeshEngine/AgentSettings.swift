package import MeshCore
package import MeshJournal
package import MeshRuns
package import MeshStore

/// A node's settings for runs.
public struct AgentSettings: Sendable {
    /// How long a finished run is kept.
    public var retention = Duration.seconds(7 * 86_400)
    /// How long a session is kept without a run. Nil keeps it until it is deleted.
    public var sessionRetention: Duration?
    /// How many bytes of recorded steps' values one attempt keeps in memory.
    package var keptValueBytes = 2 << 20
    /// Attempts that execute on this node at once.
    public var activationsMax = 10_000
    /// Runs of one agent that wait for a gate, a worker or a node, in the whole mesh. Further starts are refused.
    public var backlogMax = 100_000
    /// Starts, claims and steps that this node is committing at once. Further starts and claims wait.
    var commandsMax = 64
    /// Starts of children that this node is committing at once. Further ones wait, and their agents take turns.
    package var childStartsMax = 32
    /// How long after an accepted command no other attempt may take the run from a silent one.
    var lease = Duration.seconds(2)
    /// How often a leader asks nodes whether they still execute the attempts that they have claimed.
    var checkPeriod = Duration.seconds(1)
    /// Attempts in a row that record nothing, after which the run fails.
    public var attemptsMax = 5
    /// Grows with each such attempt.
    public var retryPause = Duration.milliseconds(200)
    /// A run whose branches have all waited for so long frees its memory.
    public var parkAfter = Duration.seconds(2)
    /// How long a canceled run's attempt has to record its partial text.
    public var stopGrace = Duration.seconds(2)
    /// Between tries of a run whose code has diverged from its journal.
    public var stallPause = Duration.seconds(60)
    /// How often readers and attempts read the run without having received a notice.
    public var pollPeriod = Duration.seconds(5)
    /// The private hosts to which the webhooks of runs may lead.
    public var pushHosts: [String] = []
    /// The private hosts from which the files that callers name by URL may be fetched.
    public var fileHosts: [String] = []
    /// Receives the ends of steps and runs, for metrics and traces.
    public var telemetry: Telemetry?
    /// The models that workers may call, besides those of agents.
    package var models: (any ModelDirectory)?
    /// For each attempt of a run that is part of an evaluation.
    package var interceptor: @Sendable (Evaluation) -> any StepInterceptor = { _ in
        preconditionFailure("the engine has no interceptor")
    }
    /// The member that leads an actor's partition, as far as this node knows.
    package var leader: @Sendable (ActorPath) -> NodeID? = { _ in nil }
    package var releases: ReleaseStore?
    package var pipelines: (any PipelineSearch)?
    /// Workers are asked for the arguments of every step that they execute.
    public var recordsArguments = false
    /// The runs exist in memory only, and execute at most once.
    var isEphemeral = false
    /// For an ephemeral run, whose mesh has only this node: whether the node meets an agent's `requires`.
    var mayHost: @Sendable (_ agent: String) -> Bool = { _ in true }
    package var chunks = ChunkActor()

    public init() {}
}
