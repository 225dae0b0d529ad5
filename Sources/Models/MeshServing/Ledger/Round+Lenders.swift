internal import MeshCapabilities

extension Round {
    /// Turns down the members without replicas that a deployment does not prefer, if another member can take it.
    func spareLenders(_ offers: inout [Offer], _ refusals: inout [(node: String, refusal: Offer.Refusal)]) {
        let isUnasked = { (offer: Offer) in offer.site.takesOnlyAskedWork && offer.preference == 0 }
        guard offers.contains(where: isUnasked) else { return }
        let others = Set(self.survey.sites.filter { !$0.takesOnlyAskedWork }.map(\.facts.name))
        let hasRoom = offers.contains { !$0.site.takesOnlyAskedWork && $0.choose(in: self.ledger) != nil }
        // A program that fails on the servers must not wander to somebody's laptop.
        // Of a silent server, it is not known whether it has a GPU.
        let needsGPU = offers.contains { $0.request.count > 0 }
        let triesAgain = refusals.contains {
            others.contains($0.node) && (!$0.refusal.isLasting && !needsGPU || $0.refusal.isBackoff == true)
        }
        guard hasRoom || triesAgain else { return }
        let refusal = Offer.Refusal(reason: "\(Candidate.Obstacle.unasked); name it in 'prefers' or 'requires'")
        refusals += offers.filter(isUnasked).map { ($0.site.facts.name, refusal) }
        offers.removeAll(where: isUnasked)
    }
}
