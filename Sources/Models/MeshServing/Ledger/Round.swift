internal import MeshAPI
internal import MeshCapabilities
internal import MeshMembership

/// One round of planning: a working copy of the ledger, and the changes made to it.
struct Round {
    struct Goal {
        var deployment: Deployment
        /// Replicas for the present load and the minimum.
        var needed: Int
        /// `needed`, plus the replicas that are still cooling down.
        var wanted: Int
        var lastNeeded: UInt64 = 0
        var starvingSince: UInt64?
    }

    private(set) var ledger: Ledger
    let survey: Survey
    var goals: [String: Goal] = [:]
    private(set) var plan = Planner.Plan()
    /// The keys of deployments that lost a replica to another.
    private(set) var evicted: Set<String> = []
    /// Nodes on which room is being made for a deployment that came earlier in this round.
    private var claimed: Set<String> = []
    /// The ids of the replicas that move away from their twins.
    private var moving: Set<Int> = []

    init(ledger: Ledger, survey: Survey) {
        self.ledger = ledger
        self.survey = survey.sharingReadings()
    }

    func live(_ key: String) -> [Ledger.Replica] {
        self.ledger.replicas(of: key).filter { !$0.isStopping && $0.isKept != true }
    }

    /// The live replicas, without those that still wait for their devices.
    func assigned(_ key: String) -> [Ledger.Replica] { self.live(key).filter { !$0.isUnassigned } }

    @discardableResult
    mutating func apply(_ change: Ledger.Change) -> Bool {
        guard self.ledger.apply(change, at: self.survey.now) else { return false }
        self.plan.changes.append(change)
        return true
    }

    mutating func stop(_ replica: Ledger.Replica, _ reason: String) {
        self.apply(.stop(id: replica.id, reason: reason))
    }

    // MARK: Scaling

    /// Stops the replicas that are not wanted, and those whose replacement is ready.
    mutating func shrink(_ goal: Goal) {
        let deployment = goal.deployment
        if let crowded = self.crowdedReplica(of: goal) { self.moving.insert(crowded.id) }
        var (current, outgoing): ([Ledger.Replica], [(replica: Ledger.Replica, reason: String)]) = ([], [])
        for replica in self.live(deployment.key) {
            guard let reason = self.reasonToReplace(replica, of: deployment) else {
                current.append(replica)
                continue
            }
            // A worker on a drained node gets no more work.
            if deployment.kind == .worker, self.isDraining(replica.node) {
                self.stop(replica, reason)
            } else if replica.isReady {
                outgoing.append((replica, reason))
            } else if self.activity(of: replica)?.code.isEmpty != false {
                // A worker that has connected is about to be ready, and may have taken runs already.
                self.stop(replica, reason)
            }
        }
        let starting = current.filter(\.isStarting)
        current = current.filter(\.isReady) + starting.filter { !$0.isUnassigned } + starting.filter(\.isUnassigned)
        for replica in current.dropFirst(goal.wanted) { self.stop(replica, "it is no longer needed") }
        let missing = max(0, goal.wanted - current.count(where: \.isReady))
        for (replica, reason) in outgoing.dropLast(missing) { self.retire(replica, of: deployment, reason) }
    }

    /// Starts missing replicas. Replacements start one at a time, each before the replica that it replaces stops.
    mutating func grow(_ key: String) {
        while let goal = self.goals[key] {
            let live = self.live(key)
            let current = live.filter { self.reasonToReplace($0, of: goal.deployment) == nil }
            let isSettled = self.ledger.replicas(of: key).allSatisfy { $0.isReady || $0.isKept == true }
            guard current.count < goal.wanted, live.count < goal.wanted || isSettled, self.place(goal) else { return }
        }
    }

    private func reasonToReplace(_ replica: Ledger.Replica, of deployment: Deployment) -> String? {
        if replica.revision != deployment.revision { return "its definition changed" }
        if self.isDraining(replica.node) { return "its node is being drained" }
        return self.moving.contains(replica.id) ? "it has moved to a node that had no replica" : nil
    }

    func isDraining(_ node: String) -> Bool { self.survey.site(node)?.report?.isDraining == true }

    // MARK: Placing

    /// The best offer comes first.
    func offers(for deployment: Deployment) -> (offers: [Offer], refusals: [(node: String, refusal: Offer.Refusal)]) {
        var (offers, refusals): ([Offer], [(node: String, refusal: Offer.Refusal)]) = ([], [])
        let failures = self.ledger.failures(of: deployment, at: self.survey.now)
        for site in self.survey.sites where site.state != .left || site.takesOnlyAskedWork {
            do throws(Offer.Refusal) {
                let need = self.knownNeed(of: deployment, at: site)
                offers.append(try Offer(site, for: deployment, need: need, failures: failures, at: self.survey.now))
            } catch {
                refusals.append((site.facts.name, error))
            }
        }
        self.spareLenders(&offers, &refusals)
        let hosted = Dictionary(grouping: self.ledger.replicas.filter { !$0.isStopping }, by: \.node)
        let files = Set(self.ledger.pin(of: deployment).map { Array($0.checksums.values) } ?? [])
        func rank(_ offer: Offer) -> [Int] {
            let others = hosted[offer.site.id] ?? []
            let twins = others.count { $0.key == deployment.key && $0.revision == deployment.revision }
            let missing = files.subtracting(offer.site.report?.cached ?? []).count
            // A model of unknown size is most likely to fit where the most room is.
            let room = offer.isSizeUnknown ? offer.largestRoom(in: self.ledger) : 0
            let tight = offer.isTight(in: self.ledger) ? 1 : 0
            return [offer.hasFailed ? 1 : 0, -offer.preference, twins, tight, missing, -room, others.count]
        }
        let ranked = offers.map { (offer: $0, rank: rank($0)) }.sorted {
            $0.rank == $1.rank ? $0.offer.site.id < $1.offer.site.id : $0.rank.lexicographicallyPrecedes($1.rank)
        }
        return (ranked.map(\.offer), refusals)
    }

    /// Why no replica can be placed at once, or nil if one can.
    func obstacle(for deployment: Deployment) -> Obstacle? {
        let (offers, refusals) = self.offers(for: deployment)
        guard offers.allSatisfy({ $0.choose(in: self.ledger) == nil }) else { return nil }
        let willFit = offers.contains { offer in
            let movable = offer.holders(in: self.ledger).filter { replica in
                guard replica.key != deployment.key, !replica.isStopping, replica.isKept != true,
                    let goal = self.goals[replica.key]
                else {
                    return true
                }
                return self.assigned(replica.key).count > goal.deployment.scaling.min
            }
            return offer.choose(in: self.ledger, without: Set(movable.map(\.id)), countsStarting: false) != nil
        }
        let reasons =
            offers.map { "\($0.site.facts.name): \($0.shortage(in: self.ledger))" }
            + refusals.map { "\($0.node): \($0.refusal.reason)" }
        let rest = reasons.count > 16 ? ["\(reasons.count - 16) more nodes"] : []
        return Obstacle(
            revision: deployment.revision, reason: (reasons.prefix(16) + rest).joined(separator: ". "),
            isLasting: !willFit && refusals.allSatisfy(\.refusal.isLasting))
    }

    mutating func recordObstacle(for deployment: Deployment) {
        self.plan.obstacles[deployment.key] = self.obstacle(for: deployment)
    }

    func isClaimed(_ site: Survey.Site) -> Bool { self.claimed.contains(site.id) }

    func unclaimedOffers(for deployment: Deployment) -> [Offer] {
        self.offers(for: deployment).offers.filter { $0.request.bytes == 0 || !self.isClaimed($0.site) }
    }

    func replica(of deployment: Deployment, at offer: Offer, among count: Int) -> Ledger.Replica {
        let preference = deployment.placement.prefers.isEmpty ? "" : ", with preference \(offer.preference)"
        return Ledger.Replica(
            key: deployment.key, revision: deployment.revision, node: offer.site.id, boot: offer.site.boot,
            reason: "the best of \(counted(count, "qualifying node"))\(preference)")
    }

    /// Adds a replica with `bytes` on each of the devices. Returns false if the ledger is full.
    mutating func reserve(_ replica: Ledger.Replica, bytes: Int = 0, on devices: [GPUDevice]) -> Bool {
        var replica = replica
        if bytes > 0 {
            // Only `assign` counts the replicas of other nodes.
            replica.awaitsDevices = true
            if self.apply(.reserve(replica: replica, capacities: [])) {
                return self.apply(.assign(id: self.ledger.version, cards: devices.map { Card($0) }, bytes: bytes))
            }
        } else {
            replica.devices = devices.map(\.name)
            replica.bytes = bytes
            if self.apply(.reserve(replica: replica, capacities: devices.map(\.total))) { return true }
        }
        self.plan.obstacles[replica.key] = Obstacle(
            revision: replica.revision, reason: "the mesh has \(Ledger.replicasMax) replicas, which is its limit",
            isLasting: true)
        return false
    }

    /// Returns whether a replica was added.
    private mutating func place(_ goal: Goal) -> Bool {
        let deployment = goal.deployment
        let offers = self.unclaimedOffers(for: deployment)
        if deployment.gpu != nil { return self.placeWithoutDevices(goal, among: offers) }
        for offer in offers {
            guard let devices = offer.choose(in: self.ledger) else { continue }
            let replica = self.replica(of: deployment, at: offer, among: offers.count)
            return self.reserve(replica, bytes: offer.request.bytes, on: devices)
        }
        self.recordObstacle(for: deployment)
        return false
    }

    /// Stops the victims, and keeps later goals of this round from taking the room.
    mutating func evict(_ victims: [Ledger.Replica], for goal: Goal, at site: Survey.Site) {
        self.claimed.formUnion(self.survey.nodes(sharingCardsWith: site))
        for victim in victims {
            guard victim.key != goal.deployment.key else {
                let cause = self.reasonToReplace(victim, of: goal.deployment) ?? "it was replaced"
                self.stop(victim, "\(cause), and the new replica needs its memory")
                continue
            }
            self.stop(victim, "it makes room for \(goal.deployment.key)")
            self.evicted.insert(victim.key)
            let remaining = self.live(victim.key).count
            self.goals[victim.key]?.wanted = remaining
        }
    }
}
