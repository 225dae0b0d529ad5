package import MeshCore
internal import Synchronization

/// The leases of the runs that this node leads, by its monotonic clock. No change of a wall clock shortens them.
package final class Leases: Sendable {
    private struct State {
        /// When the leases that this node has granted end, by run.
        var ends: [String: ContinuousClock.Instant] = [:]
        var led: [Partition: (term: UInt64, since: ContinuousClock.Instant)] = [:]
        var followed = ContinuousClock.now
    }

    /// The longest lease that an attempt gets when commits are slow.
    package static let lengthMax = Duration.seconds(64)

    private let state = Mutex(State())

    package init() {}

    func grant(to run: String, for length: Duration) {
        let end = ContinuousClock.now + length
        self.state.withLock { $0.ends[run] = max($0.ends[run] ?? end, end) }
    }

    /// Notes new leaderships, and forgets the leases that have ended.
    package func follow(_ leaderships: [Partition: UInt64]) {
        let now = ContinuousClock.now
        self.state.withLock { state in
            state.led = state.led.filter { leaderships[$0] == $1.term }
            for (partition, term) in leaderships where state.led[partition] == nil {
                state.led[partition] = (term, now)
            }
            state.followed = now
            state.ends = state.ends.filter { $1 > now }
        }
    }

    /// How long the run's attempt may still begin steps.
    ///
    /// An earlier leader has granted its leases before this node was elected, so a new leader waits out one of the `usual`
    /// length. `stored` is what the run's record says is left, and tells it of a longer one.
    func remaining(of run: String, in partition: Partition, usual: Duration, stored: Duration) -> Duration {
        let now = ContinuousClock.now
        let (end, since) = self.state.withLock { state in
            // A node that has not looked for a while may have lost and regained the partition.
            (state.ends[run] ?? now, now - state.followed < usual ? state.led[partition]?.since ?? now : now)
        }
        // No lease is that long, so a wrong clock has stored it.
        let recorded = stored > Self.lengthMax ? since + Self.lengthMax : now + stored
        return max(end, since + usual, recorded) - now
    }
}
