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

    /// A replica is not evicted before it has been ready for this long, and for as long as it took to start.
    static let residenceMin: UInt64 = 5_000
    /// After this wait a deployment may evict a busy one, which has then had at least as long.
    static let turnLength: UInt64 = 30_000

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
        self.survey = survey
    }

    func live(_ key: String) -> [Ledger.Replica] {
        self.ledger.replicas(of: key).filter { !$0.isStopping && $0.isKept != true }
    }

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
            } else if self.activity(of: replica)?.code?.isEmpty != false {
                // A worker that has connected is about to be ready, and may have taken runs already.
                self.stop(replica, reason)
            }
        }
        current = current.filter(\.isReady) + current.filter(\.isStarting)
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
        for site in self.survey.sites where site.state != .left || site.takesOnlyAskedWork {
            do throws(Offer.Refusal) {
                offers.append(try Offer(site, for: deployment, in: self.ledger, at: self.survey.now))
            } catch {
                refusals.append((site.facts.name, error))
            }
        }
        self.spareLenders(&offers, &refusals)
        let hosted = Dictionary(grouping: self.ledger.replicas.filter { !$0.isStopping }, by: \.node)
        func rank(_ offer: Offer) -> (Int, Int, Int, Int, String) {
            let others = hosted[offer.site.id] ?? []
            let twins = others.count { $0.key == deployment.key && $0.revision == deployment.revision }
            return (offer.hasFailed ? 1 : 0, -offer.preference, twins, others.count, offer.site.id)
        }
        return (offers.sorted { rank($0) < rank($1) }, refusals)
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
                return self.live(replica.key).count > goal.deployment.scaling.min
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

    func unclaimedOffers(for deployment: Deployment) -> [Offer] {
        self.offers(for: deployment).offers.filter { $0.request.bytes == 0 || !self.claimed.contains($0.site.id) }
    }

    /// Returns whether a replica was added.
    private mutating func place(_ goal: Goal) -> Bool {
        let deployment = goal.deployment
        let offers = self.unclaimedOffers(for: deployment)
        for offer in offers {
            guard let devices = offer.choose(in: self.ledger) else { continue }
            let preference = deployment.placement.prefers.isEmpty ? "" : ", with preference \(offer.preference)"
            let replica = Ledger.Replica(
                key: deployment.key, revision: deployment.revision, node: offer.site.id, boot: offer.site.boot,
                devices: devices.map(\.name), bytes: offer.request.bytes,
                reason: "the best of \(counted(offers.count, "qualifying node"))\(preference)")
            if self.apply(.reserve(replica: replica, capacities: devices.map(\.total))) { return true }
            self.plan.obstacles[deployment.key] = Obstacle(
                revision: deployment.revision,
                reason: "the mesh has \(Ledger.replicasMax) replicas, which is its limit",
                isLasting: true)
            return false
        }
        self.plan.obstacles[deployment.key] = self.obstacle(for: deployment)
        self.makeRoom(for: goal, among: offers)
        return false
    }

    // MARK: Evicting

    private mutating func makeRoom(for goal: Goal, among offers: [Offer]) {
        let options = offers.compactMap { offer in
            self.victims(for: goal, at: offer).map { (offer: offer, victims: $0) }
        }
        guard let best = options.min(by: { $0.victims.count < $1.victims.count }) else { return }
        self.claimed.insert(best.offer.site.id)
        for victim in best.victims {
            guard victim.key != goal.deployment.key else {
                self.stop(victim, "its definition changed, and the new replica needs its memory")
                continue
            }
            self.stop(victim, "it makes room for \(goal.deployment.key)")
            self.evicted.insert(victim.key)
            let remaining = self.live(victim.key).count
            self.goals[victim.key]?.wanted = remaining
        }
    }

    /// The replicas to stop so that the goal fits. Empty if those that are stopping suffice, and nil if nothing does.
    private func victims(for goal: Goal, at offer: Offer) -> [Ledger.Replica]? {
        let holders = offer.holders(in: self.ledger)
        let stopping = holders.filter(\.isStopping)
        func suffice(_ victims: [Ledger.Replica]) -> Bool {
            offer.choose(in: self.ledger, without: Set((stopping + victims).map(\.id))) != nil
        }
        // Its own outdated replicas go first, and then the least recently used.
        func rank(_ replica: Ledger.Replica) -> (UInt64, Int) {
            (replica.key == goal.deployment.key ? 0 : self.goals[replica.key]?.lastNeeded ?? 0, replica.id)
        }
        var victims: [Ledger.Replica] = []
        for replica in holders.filter(\.isReady).sorted(by: { rank($0) < rank($1) }) where !suffice(victims) {
            if self.mayEvict(replica, for: goal, after: victims) { victims.append(replica) }
        }
        guard suffice(victims) else { return nil }
        for spared in victims.reversed() {
            let others = victims.filter { $0.id != spared.id }
            if suffice(others) { victims = others }
        }
        return victims
    }

    private func mayEvict(_ replica: Ledger.Replica, for goal: Goal, after victims: [Ledger.Replica]) -> Bool {
        if replica.isKept == true { return goal.starvingSince != nil }
        if replica.key == goal.deployment.key {
            // One at a time, so that a broken revision does not take all replicas down.
            return replica.revision != goal.deployment.revision && self.live(replica.key).count >= goal.wanted
                && self.ledger.replicas(of: replica.key).allSatisfy(\.isReady)
        }
        guard let since = goal.starvingSince, let owner = self.goals[replica.key], let readyAt = replica.readyAt else {
            return false
        }
        let now = self.survey.now
        let startup = readyAt - min(readyAt, replica.createdAt)
        let remaining = self.live(replica.key).count - victims.count { $0.key == replica.key } - 1
        guard now >= readyAt + max(Self.residenceMin, startup) else { return false }
        if remaining >= owner.needed { return true }
        return remaining >= owner.deployment.scaling.min && now >= max(since, readyAt) + Self.turnLength
    }
}
