internal import MeshCapabilities

// A replica with `gpu` starts in two steps. It is placed without devices, fetches its files, and reports what it needs.
// Only then are other replicas evicted and devices assigned, so a download holds no GPU and stops no model.
extension Round {
    /// Records the UUIDs for replicas that were placed before the version gate. Their processes go on.
    mutating func identifyCards() {
        guard self.survey.assignsDevices else { return }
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
            chosen = self.cheapestEviction(for: goal, among: offers, isPatient: true)?.offer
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
                let least = try self.offer(of: site, for: goal.deployment, bytes: need.least)
                let wanted = try? self.offer(of: site, for: goal.deployment, bytes: max(need.least, need.wanted))
                self.assign(replica, for: goal, least: least, wanted: wanted ?? least)
            } catch {
                self.stop(replica, error.reason)
            }
        }
    }

    /// The deployment with the memory that its replicas have turned out to need.
    func sized(_ deployment: Deployment) -> Deployment {
        guard let written = deployment.gpu?.bytes, let known = self.ledger.need(of: deployment, at: self.survey.now)
        else { return deployment }
        var sized = deployment
        sized.gpu?.bytes = max(written, known)
        return sized
    }

    /// The ledger as it will be if the replicas without devices get them. It guides placement, and reserves nothing.
    var expectedLedger: Ledger {
        var ledger = self.ledger
        for replica in self.ledger.replicas where replica.isUnassigned && !replica.isStopping {
            guard let deployment = self.goals[replica.key].map({ self.sized($0.deployment) }),
                let site = self.survey.site(replica.node), let bytes = replica.need?.least ?? deployment.gpu?.bytes,
                let devices = (try? self.offer(of: site, for: deployment, bytes: bytes))?.choose(in: ledger)
            else { continue }
            ledger.apply(.assign(id: replica.id, cards: devices.map { Card($0) }, bytes: bytes), at: self.survey.now)
        }
        return ledger
    }

    private mutating func assign(_ replica: Ledger.Replica, for goal: Goal, least: Offer, wanted: Offer) {
        if !self.isClaimed(least.site) {
            if self.assign(replica, at: wanted) { return }
            // With `least`, a new revision would keep a short context although the old one's memory is about to be free.
            if let victims = self.victims(for: goal, at: wanted), victims.allSatisfy({ $0.key == replica.key }) {
                return self.evict(victims, for: goal, at: wanted.site)
            }
            if self.assign(replica, at: least) { return }
            self.resolveShortage(of: replica, for: goal, at: least)
        }
        self.recordObstacle(for: goal.deployment)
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
    private func offer(of site: Survey.Site, for deployment: Deployment, bytes: Int) throws(Offer.Refusal) -> Offer {
        var sized = deployment
        sized.gpu?.bytes = bytes
        return try Offer(site, for: sized, failures: [], at: self.survey.now)
    }
}
