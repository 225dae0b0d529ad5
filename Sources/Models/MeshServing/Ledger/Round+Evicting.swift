extension Round {
    /// A replica is not evicted before it has been ready for this long, and for as long as it took to start.
    static let residenceMin: UInt64 = 5_000
    /// After this wait a deployment may evict a busy one, which has then had at least as long.
    static let turnLength: UInt64 = 30_000

    /// The offer at which the fewest replicas must stop, now or after their turn. Among equals, the first.
    func cheapestEviction(for goal: Goal, among offers: [Offer]) -> Offer? {
        let options = offers.compactMap { offer in
            self.victims(for: goal, at: offer, isPatient: true).map { (offer: offer, victims: $0) }
        }
        // An idle replica that can go now is cheaper than a busy one that must first have its turn.
        let ranks = options.map { option in
            let mustWait = !option.victims.isEmpty && self.victims(for: goal, at: option.offer) == nil
            return (mustWait ? 1 : 0, option.victims.count)
        }
        return ranks.indices.min { ranks[$0] < ranks[$1] }.map { options[$0].offer }
    }

    /// The replicas to stop so that the goal fits. Empty if those that are stopping suffice, and nil if nothing does.
    ///
    /// - Parameter isPatient: also count the replicas that only time protects, such as starting ones.
    func victims(for goal: Goal, at offer: Offer, isPatient: Bool = false) -> [Ledger.Replica]? {
        let holders = offer.holders(in: self.ledger)
        let stopping = holders.filter(\.isStopping)
        func suffice(_ victims: [Ledger.Replica]) -> Bool {
            let gone = Set((stopping + victims).map(\.id))
            return offer.choose(in: self.ledger, without: gone, countsStarting: !isPatient) != nil
        }
        // Its own outdated replicas go first, and then the least recently used.
        func rank(_ replica: Ledger.Replica) -> (UInt64, Int) {
            (replica.key == goal.deployment.key ? 0 : self.goals[replica.key]?.lastNeeded ?? 0, replica.id)
        }
        let candidates = holders.filter { $0.isReady || isPatient && $0.isStarting }
        var victims: [Ledger.Replica] = []
        for replica in candidates.sorted(by: { rank($0) < rank($1) }) where !suffice(victims) {
            if self.mayEvict(replica, for: goal, after: victims, isPatient: isPatient) { victims.append(replica) }
        }
        guard suffice(victims) else { return nil }
        for spared in victims.reversed() {
            let others = victims.filter { $0.id != spared.id }
            if suffice(others) { victims = others }
        }
        return victims
    }

    private func mayEvict(
        _ replica: Ledger.Replica, for goal: Goal, after victims: [Ledger.Replica], isPatient: Bool
    ) -> Bool {
        if replica.isKept == true { return goal.starvingSince != nil }
        let assigned = self.assigned(replica.key).count
        if replica.key == goal.deployment.key {
            // One at a time, so that a broken revision does not take all replicas down.
            let isSettled = self.ledger.replicas(of: replica.key).allSatisfy { $0.isReady || $0.isUnassigned }
            // A drained node may share its card with the node that takes over.
            let isOutgoing = replica.revision != goal.deployment.revision || self.isDraining(replica.node)
            return isOutgoing && assigned >= goal.wanted && (isSettled || isPatient)
        }
        guard let since = goal.starvingSince, let owner = self.goals[replica.key] else { return false }
        let remaining = assigned - victims.count { $0.key == replica.key } - 1
        if isPatient { return remaining >= owner.deployment.scaling.min }
        guard let readyAt = replica.readyAt else { return false }
        let now = self.survey.now
        let startup = readyAt - min(readyAt, replica.assignedAt ?? replica.createdAt)
        guard now >= readyAt + max(Self.residenceMin, startup) else { return false }
        if remaining >= owner.needed { return true }
        return remaining >= owner.deployment.scaling.min && now >= max(since, readyAt) + Self.turnLength
    }
}
