public import MeshCore
public import MeshPlacement

// For a definition whose absence means something. Every running member that may lead gets it before it counts as applied.
// One that was away gets it when it returns, and the planner lets it lead only ten seconds later.
extension Runtime {
    /// Longer than gossip takes to declare a silent member dead.
    private static let confirmationTimeout = Duration.seconds(60)
    private static let acknowledgementTimeout = Duration.seconds(3)

    public var mayLackDefinitions: Bool { self.absenceDetector.wasRecentlyAway() || !self.leadsAnyPartition }

    var leadsAnyPartition: Bool {
        (0..<self.placement.partitions).contains { index in
            let partition = Partition(index: UInt16(index))
            return self.partitions.surroundings.lane(of: partition)?.service.leads(partition) == true
        }
    }

    /// Applies it unless it exists, and returns once every member that may lead has it or is dead.
    public func applyEverywhere(_ definition: ActorDefinition) async throws {
        if self.definition(named: definition.name) == nil { _ = try await self.apply([definition]) }
        let entries = [self.definitionTable[definition.name]].compactMap(\.self)
        let deadline = MonotonicClock.now + Self.confirmationTimeout
        var silent = self.possibleHolders
        while true {
            silent = await self.definitionTable.spread(entries, to: silent, within: Self.acknowledgementTimeout)
            guard let member = silent.first(where: self.possibleHolders.contains) else { return }
            guard MonotonicClock.now < deadline else {
                throw MeshError(
                    .unavailable,
                    "every running member must learn of this, and \(self.name(of: member)) does not answer",
                    hint: "try again when it answers or has been stopped", retryAfter: .seconds(1))
            }
            try await Task.sleep(for: .milliseconds(200))
        }
    }

    /// For a member that was dead. Only the leader of the meta group acts, so that the table is sent once.
    public func updateDefinitions(of member: NodeID) {
        guard self.partitions.meta.leader == self.localNode, member != self.localNode else { return }
        self.definitionTable.offer(to: member)
    }
}
