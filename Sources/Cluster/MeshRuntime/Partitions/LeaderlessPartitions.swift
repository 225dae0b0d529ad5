package import MeshCore

/// Tells an outage from an election or a handover, in which a partition has no leader for a moment.
package struct LeaderlessPartitions: Sendable {
    private enum Standing {
        case led
        case leaderless(since: Instant)
    }

    private let startedAt: Instant
    private var standings: [Partition: Standing] = [:]

    package init(startedAt: Instant) { self.startedAt = startedAt }

    package mutating func note(_ partition: Partition, hasLeader: Bool, at now: Instant) {
        if hasLeader {
            self.standings[partition] = .led
        } else if case .led = self.standings[partition] ?? .led {
            self.standings[partition] = .leaderless(since: now)
        }
    }

    /// For a partition whose replica here knows no leader: whether that has lasted longer than an election.
    package func isOutage(_ partition: Partition, at now: Instant) -> Bool {
        guard case .leaderless(let since) = self.standings[partition] ?? .leaderless(since: self.startedAt) else {
            return false
        }
        return since + PlacementController.leaderlessAfter < now
    }
}
