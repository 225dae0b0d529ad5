internal import MeshCapabilities

// A replica with `gpu` starts in two steps. It is placed without devices, fetches its files, and reports what it needs.
// Only then are other replicas evicted and devices assigned, so a download holds no GPU and stops no model.
extension Round {
    /// Records the UUIDs for stored replicas that have memory reserved and no UUIDs. Their processes go on.
    mutating func identifyCards() {
        for replica in self.ledger.replicas where replica.uuids == nil && replica.bytes > 0 {
            guard let site = self.survey.site(replica.node), site.boot == replica.boot else { continue }
            let uuids = site.devices.filter { replica.devices.contains($0.name) }.compactMap(\.uuid)
            if !uuids.isEmpty { self.apply(.identify(id: replica.id, uuids: uuids)) }
        }
    }

    /// The first step, for one more replica. Returns whether it was added.
    mutating func placeWithoutDevices(_ goal: Goal, among offers: [Offer]) -> Bool {
        let expected = self.expectedLedger
        var chosen = offers.first { $0.choose(in: expected) != nil }
        // Without room that nobody else expects, replicas queue one at a time, so that no node downloads in vain.
        if chosen == nil, !self.live(goal.deployment.key).contains(where: \.isUnassigned) {
            chosen = self.cheapestEviction(for: goal, among: offers)
        }
        guard let chosen else {
            self.recordObstacle(for: goal.deployment)
            return false
        }
        var replica = self.replica(of: goal.deployment, at: chosen, among: offers.count)
        replica.awaitsDevices = true
        return self.reserve(replica, on: [])
    }

    /// The second step, for each replica that has reported its need.
    mutating func assign(_ key: String) {
        for replica in self.live(key) where replica.isUnassigned {
            guard let goal = self.goals[key], let need = replica.need, let site = self.survey.site(replica.node),
                site.report != nil, site.boot == replica.boot, replica.revision == goal.deployment.revision
            else { continue }
            do throws(Offer.Refusal) {
                let least = try self.offer(of: site, for: goal.deployment, need: need)
                let larger = need.sizes.dropLast().compactMap { bytes in
                    let raised = GPUNeed(least: bytes, wanted: bytes, unusable: need.unusable)
                    return try? self.offer(of: site, for: goal.deployment, need: raised)
                }
                self.assign(replica, for: goal, least: least, larger: larger)
            } catch {
                self.stop(replica, error.reason)
            }
        }
    }

    /// A need may depend on the node's cards, so it counts only on the node that reported it.
    func knownNeed(of deployment: Deployment, at site: Survey.Site) -> GPUNeed? {
        let known = self.ledger.knownNeeds(of: deployment, at: self.survey.now)
        if let own = known.first(where: { $0.node == site.id && $0.boot == site.boot }) { return own.need }
        // An estimate depends only on the model. Without it, every node would download a model that fits none.
        guard deployment.gpu?.isEstimated == true, let smallest = known.min(by: { $0.need.least < $1.need.least })
        else { return nil }
        return GPUNeed(least: smallest.need.least, wanted: smallest.need.wanted)
    }

    /// The ledger as it will be if the replicas without devices get them. It guides placement, and reserves nothing.
    var expectedLedger: Ledger {
        var ledger = self.ledger
        for replica in self.ledger.replicas where replica.isUnassigned && !replica.isStopping {
            guard let deployment = self.goals[replica.key]?.deployment, let site = self.survey.site(replica.node),
                let offer = try? self.offer(
                    of: site, for: deployment, need: replica.need ?? self.knownNeed(of: deployment, at: site)),
                let devices = offer.choose(in: ledger)
            else { continue }
            let bytes = offer.request.bytes
            ledger.apply(.assign(id: replica.id, cards: devices.map { Card($0) }, bytes: bytes), at: self.survey.now)
        }
        return ledger
    }

    /// - Parameter larger: for the sizes above the least, the largest first.
    private mutating func assign(_ replica: Ledger.Replica, for goal: Goal, least: Offer, larger: [Offer]) {
        if !self.isClaimed(least.site) {
            for offer in larger {
                if self.assign(replica, at: offer) { return }
                // A starting replica may count twice, which must not shorten this one's context for good.
                if offer.choose(in: self.ledger, countsStarting: false) != nil { return }
                // With `auto`, the usual context is part of the model's size, and so is worth an eviction.
                if self.makeRoom(for: goal, at: offer, fromOthers: offer.request.isEstimated) { return }
            }
            if self.assign(replica, at: least) || self.makeRoom(for: goal, at: least, fromOthers: false) { return }
            self.resolveShortage(of: replica, for: goal, at: least)
        }
        self.recordObstacle(for: goal.deployment)
    }

    /// Returns whether the room is about to be free. A new revision may always take the memory of the old one.
    private mutating func makeRoom(for goal: Goal, at offer: Offer, fromOthers: Bool) -> Bool {
        guard let victims = self.victims(for: goal, at: offer),
            fromOthers || victims.allSatisfy({ $0.key == goal.deployment.key })
        else { return false }
        self.evict(victims, for: goal, at: offer.site)
        return true
    }

    private mutating func assign(_ replica: Ledger.Replica, at offer: Offer) -> Bool {
        guard let devices = offer.choose(in: self.ledger) else { return false }
        return self.apply(.assign(id: replica.id, cards: devices.map { Card($0) }, bytes: offer.request.bytes))
    }

    /// Waits, moves, evicts or gives up. A replica that is stopped here is placed again by what it has reported.
    private mutating func resolveShortage(of replica: Ledger.Replica, for goal: Goal, at offer: Offer) {
        let victims = self.victims(for: goal, at: offer)
        if victims?.isEmpty == true { return self.evict([], for: goal, at: offer.site) }
        // A starting replica counts twice once it has taken its memory, until it is ready.
        guard offer.choose(in: self.ledger, countsStarting: false) == nil else { return }
        let expected = self.expectedLedger
        let other = self.unclaimedOffers(for: goal.deployment).first {
            $0.site.id != replica.node && !$0.hasFailed && $0.choose(in: expected) != nil
        }
        if let other {
            self.stop(replica, "its node has no room for it, and \(other.site.facts.name) has")
        } else if let victims {
            self.evict(victims, for: goal, at: offer.site)
        } else if self.victims(for: goal, at: offer, isPatient: true) == nil {
            self.stop(replica, offer.shortage(in: self.ledger))
        }
    }

    /// For a replica that is already placed, to which no backoff applies.
    private func offer(of site: Survey.Site, for deployment: Deployment, need: GPUNeed?) throws(Offer.Refusal) -> Offer
    {
        try Offer(site, for: deployment, need: need, failures: [], at: self.survey.now)
    }
}
