public import MeshCore

/// How far a follower is, as its leader knows it.
public struct FollowerStatus: Hashable, Sendable {
    public var id: ReplicaID
    /// Its log is durable and like the leader's up to here.
    public var match: LogIndex
    public var applied: LogIndex
    public var heardAt: Instant
    /// Lacks what it once acknowledged.
    public var isShort: Bool
    /// Is sent a snapshot.
    public var isInstalling: Bool
    public var isAsleep: Bool
}

extension Raft {
    /// In ascending order of id; empty unless this replica leads.
    public var followers: [FollowerStatus] {
        (self.leadership?.followers ?? []).map { progress in
            let isInstalling = if case .snapshot = progress.mode { true } else { false }
            return FollowerStatus(
                id: progress.id, match: progress.match, applied: progress.applied, heardAt: progress.heardAt,
                isShort: progress.isShort, isInstalling: isInstalling, isAsleep: progress.asleepSince != nil)
        }
    }

    /// Leads, and has applied a no-op of its own term.
    public var isReady: Bool { self.leadership?.isReady ?? false }

    /// A learner that lacks so little that its promotion would be let through.
    public func hasCaughtUp(_ learner: ReplicaID) -> Bool {
        guard let progress = self.leadership?.followers.first(where: { $0.id == learner }) else { return false }
        return !progress.isShort && progress.match > 0
            && progress.match + self.settings.promotionGapMax >= self.log.last.index
    }
}
