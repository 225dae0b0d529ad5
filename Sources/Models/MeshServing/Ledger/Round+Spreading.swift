// While a node is away, a worker's replicas may have to share another. They move apart when there is a choice again.
// Models stay, since loading one can take minutes.
extension Round {
    /// The replica to replace because it shares its node, if a node without any can take it or is already starting one.
    func crowdedReplica(of goal: Goal) -> Ledger.Replica? {
        let deployment = goal.deployment
        guard deployment.kind == .worker else { return nil }
        let live = self.live(deployment.key).filter { $0.revision == deployment.revision }
        let byNode = Dictionary(grouping: live, by: \.node)
        let crowded = live.last { $0.isReady && byNode[$0.node, default: []].count(where: \.isReady) > 1 }
        guard let crowded else { return nil }
        guard live.count <= goal.wanted else {
            return live.contains { $0.id > crowded.id && byNode[$0.node]?.count == 1 } ? crowded : nil
        }
        let offers = self.offers(for: deployment).offers
        // `best` is the one that `place` would take.
        guard let present = offers.first(where: { $0.site.id == crowded.node }),
            let best = offers.first(where: { $0.choose(in: self.ledger) != nil }), byNode[best.site.id] == nil,
            best.preference >= present.preference, best.preference > 0 || !best.site.takesOnlyAskedWork
        else { return nil }
        // A replica that fails there after its start would be moved back and forth.
        let failures = self.ledger.failures(of: deployment, at: self.survey.now)
        return failures.contains { $0.node == best.site.id } ? nil : crowded
    }
}
