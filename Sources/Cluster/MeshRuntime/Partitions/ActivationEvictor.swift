internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft
internal import Synchronization

/// Applies the `ActivationLimit` to the leads and the residences of a node. It sleeps while no activation begins.
final class ActivationEvictor: Sendable {
    /// How soon it looks again if too few activations were idle.
    private static let retryPause = Duration.seconds(1)

    private let limit: ActivationLimit
    private let begun = Atomic(0)
    private let alarm = Alarm()

    init(limit: ActivationLimit) { self.limit = limit }

    /// An activation has begun for a lead on this node, or on this node for another's lead.
    func noteActivation() {
        guard self.begun.add(1, ordering: .relaxed).newValue.isMultiple(of: self.limit.step) else { return }
        self.alarm.ring(by: Instant(nanoseconds: 0))
    }

    /// Runs until the task is cancelled.
    func run(lanes: [PartitionSurroundings.Lane], hosted: HostedTurns) async {
        while !Task.isCancelled {
            await self.alarm.sleep()
            let leadsFit = self.evict(from: lanes)
            // A lead's release also ends the residence. The margin leaves this to the residences that no lead here knows.
            let residencesFit = hosted.evictPooled(beyond: self.limit.kept + 4 * self.limit.step)
            if !leadsFit || !residencesFit { self.alarm.ring(by: MonotonicClock.now + Self.retryPause) }
        }
    }

    /// Returns false if the busy activations alone exceed the limit.
    private func evict(from lanes: [PartitionSurroundings.Lane]) -> Bool {
        let counts = lanes.flatMap { lane in
            lane.driver.inspect {
                $0.led.map { (driver: lane.driver, group: $0.group, count: $0.lead.activationCount) }
            }
        }
        guard counts.reduce(0, { $0 + $1.count }) > self.limit.kept else { return true }
        let leads = counts.filter { $0.count > 0 }
        var census = ActivationCensus()
        // One lead at a time, so that no shard waits for long.
        for (driver, group, _) in leads {
            census.add(driver.inspect { $0.replicas[group]?.lead.evictable ?? ActivationCensus() })
        }
        if let cutoff = self.limit.cutoff(for: census) {
            for (driver, group, _) in leads { driver.submit(.request(group, .evict(idleSince: cutoff))) }
        }
        return census.busy <= self.limit.kept
    }
}
