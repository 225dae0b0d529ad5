package import MeshJournal
package import MeshRuns

/// What a run actor tells its node's telemetry, in a notice.
package enum RunReport: Codable, Sendable {
    case run(agent: String, status: RunStatus, milliseconds: UInt64)
    case span(Span)
    /// The usage of an ephemeral run, whose own messages cannot reach the ledger.
    case usage([UsageRow])
}
