internal import MeshCore
internal import MeshMembership

extension MembershipSimulation {
    /// Runs a scenario with a `seedDelay`, and returns the time from the seed's start until every member knows every
    /// other. Returns nil if that takes longer than `limit`.
    public mutating func timeMassJoin(limit: Duration) -> Duration? {
        let start = VirtualTime.zero + (self.scenario.seedDelay ?? .zero)
        let members = self.scenario.members
        self.network.weather.loss = self.scenario.loss
        self.run(until: start)
        while self.checks.violation == nil, self.now - start <= limit {
            if self.hosts.allSatisfy({ $0.process?.membership.memberCounts.live == members }) {
                return self.now - start
            }
            self.run(until: self.now + .milliseconds(10))
        }
        return nil
    }
}
