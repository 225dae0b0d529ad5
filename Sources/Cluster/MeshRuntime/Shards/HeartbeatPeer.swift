internal import MeshCore
internal import MeshRaft

/// What the heartbeats remember of another node: how late it has been, and what each shard last claimed there.
struct HeartbeatPeer: Sendable {
    private struct Claims: Sendable {
        var awake: [LeaderClaim]
        var sleeping: [LeaderClaim]
        var at: Instant
    }

    /// The longest gap between two heartbeats of a healthy node.
    private static let usualGap = Duration.milliseconds(250)
    /// A node that is not heard for so long was down, and a shard that does not answer for so long hangs.
    static let outage = Duration.seconds(5)

    private(set) var slowness = Slowness()
    /// The factor that the shards know.
    var toldFactor = 1
    /// The end of its latest outage. Heartbeats that were sent before say nothing about its speed.
    private(set) var upSince = Instant.distantFuture
    private var latest: (boot: UInt64, at: Instant)?
    private var claims: [ShardID: Claims] = [:]

    mutating func heard(boot: UInt64, at now: Instant) {
        if let latest = self.latest, latest.boot == boot, now < latest.at + Self.outage {
            self.noteDelay(now - latest.at - Self.usualGap, at: now)
        } else {
            self.upSince = now
        }
        self.latest = (boot, now)
    }

    /// The heartbeat sent at `stamp` was answered now, or has not been yet although the node is heard.
    mutating func waited(since stamp: Instant, at now: Instant) {
        if stamp >= self.upSince { self.noteDelay(now - stamp, at: now) }
    }

    mutating func noteDelay(_ delay: Duration, at now: Instant) { self.slowness.note(delay, at: now) }

    mutating func keep(awake: [LeaderClaim], sleeping: [LeaderClaim], of shard: ShardID, at now: Instant) {
        self.claims[shard] = Claims(awake: awake, sleeping: sleeping, at: now)
    }

    /// What a busy shard last led there; nil if it hangs. An outdated claim only delays an election.
    func claims(of shard: ShardID, at now: Instant) -> [LeaderClaim]? {
        self.claims[shard].flatMap { now < $0.at + Self.outage ? $0.awake + $0.sleeping : nil }
    }
}
