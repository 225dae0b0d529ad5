package import MeshAPI
package import MeshCore
package import MeshJournal
package import MeshRuns

/// What a run actor may ask of the node that leads it. Every answer comes from memory, since a turn never waits.
package protocol RunActorHost: AnyObject, Sendable {
    var runSettings: RunSettings { get }
    var placement: Placement { get }
    var leases: Leases { get }
    var recentRecords: RecentRecords { get }
    /// Nil if tracing is off.
    var sampler: TraceSampler? { get }
    /// Whether spans include the texts of messages.
    var capturesContent: Bool { get }

    func isBacklogFull(for agent: String) -> Bool
    func isPaused(_ agent: String) -> Bool
    /// Whether a bulk cancel in progress matches the run.
    func isBeingCanceled(_ record: RunRecord, of run: String) -> Bool
    /// The gates of the agent's applied definition. Nil if its runs keep those that they have.
    func limits(of agent: String) -> [Gate]?
    func retention(of run: RunRecord) -> Duration
    func countEnd(_ status: RunStatus, of agent: String)

    /// Tells this node's dispatcher what the run needs next, which is nothing if `work` is nil.
    func notice(ofWork work: [UInt8]?, of run: String) -> Notice
    /// Nil if this node has no telemetry.
    func notice(of report: RunReport) -> Notice?
}
