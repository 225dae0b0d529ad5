internal import MeshCore
internal import MeshMailboxes
internal import MeshRaft

// The end of a node: what it leads goes to others first.
extension PartitionNode {
    /// What is being handed over, and since when.
    private typealias Handovers = [GroupID: Instant]

    /// A partition stands still while it is handed over, and many at a time would stand still for as long as all of them take.
    private static let handoversMax = 8
    /// Turns may take longer; then others need not wait for them.
    private static let handoverTime = Duration.milliseconds(100)
    /// For another voter of the meta group to take it; if all are dead none will.
    private static let metaTimeout = Duration.seconds(2)
    private static let metaPause = Duration.milliseconds(200)
    /// For the log to hear of turns that are broken off, where nobody takes them over.
    private static let releaseTime = Duration.milliseconds(300)
    private static let interval = Duration.milliseconds(5)

    /// Turns end and leadership goes to others, for at most so long; then everybody who waits is told.
    public func shutdown(grace: Duration) async {
        self.hosted.setLeaving(true)
        self.meta.stop()
        self.surroundings.stopHandingBack()
        let begun = self.configuration.clock().now
        let end = begun + grace
        let turnsEnd = begun + max(grace / 2, grace - Self.releaseTime)
        var handovers = Handovers()
        var metaOfferAt = begun
        while self.configuration.clock().now < end {
            let now = self.configuration.clock().now
            let isMetaDone = self.metaDriver.isDrained || now >= begun + Self.metaTimeout
            if !isMetaDone, now >= metaOfferAt {
                self.metaDriver.drain()
                metaOfferAt = now + Self.metaPause
            }
            if self.handOver(&handovers, turnsUntil: turnsEnd), isMetaDone, self.isIdle { break }
            guard (try? await Task.sleep(for: Self.interval)) != nil else { break }
        }
        self.hosted.close()
        for lane in self.surroundings.lanes { lane.driver.stop() }
        self.metaDriver.stop()
    }

    /// Returns whether nothing is left that others could lead.
    private func handOver(_ handovers: inout Handovers, turnsUntil end: Instant) -> Bool {
        let hopeless = self.surroundings.offerAgain()
        let now = self.configuration.clock().now
        var left: [GroupID] = []
        var led: Set<GroupID> = []
        for lane in self.surroundings.lanes {
            let groups = lane.driver.inspect { $0.leaderships }
            led.formUnion(groups.withOthers + groups.alone)
            left += groups.withOthers.filter { !hopeless.contains($0) }
            // Nobody takes them; their turns come to an end.
            for group in groups.alone where handovers[group] == nil {
                handovers[group] = now
                lane.driver.submit(.request(group, .drain(by: end, isLast: true)))
            }
        }
        // One that comes back is a new one.
        handovers = handovers.filter { led.contains($0.key) }
        var room = Self.handoversMax - left.count { handovers[$0].map { now < $0 + Self.handoverTime } ?? false }
        for group in left where room > 0 && handovers[group] == nil {
            guard let partition = FirstGroups.partition(of: group) else { continue }
            room -= 1
            handovers[group] = now
            _ = self.surroundings.submit(.drain(by: end, isLast: true), to: partition)
        }
        guard left.isEmpty else { return false }
        // Last: actors of partitions that are still led here go on until then.
        self.hosted.retire()
        return true
    }

    private var isIdle: Bool {
        !self.hosted.isBusy && self.surroundings.lanes.allSatisfy { $0.service.load.requests == 0 }
    }
}
