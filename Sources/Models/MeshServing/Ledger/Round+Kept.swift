// The last replica of a worker's old code is kept. It first ceases to take new runs, and stops when a later count finds
// none of its runs open. In the other order, a run could begin between the count and the stop.
extension Round {
    /// Keeps or stops a replica whose replacement is ready.
    mutating func retire(_ replica: Ledger.Replica, of deployment: Deployment, _ reason: String) {
        guard deployment.kind == .worker else { return self.stop(replica, reason) }
        // A kept replica cannot stand in for this one: it may stop by a count from before this one's last run began.
        guard let code = self.code(onlyIn: replica, among: self.live(replica.key)) else { return }
        if code.isEmpty { self.stop(replica, reason) } else { self.apply(.keep(id: replica.id)) }
    }

    mutating func releaseKept() {
        for replica in self.ledger.replicas where replica.isKept == true {
            if self.isDraining(replica.node) { self.stop(replica, "its node is being drained") }
            if replica.isStarting, self.ledger.earlier(of: replica) == nil {
                self.stop(replica, "no open run needs it any more")
            }
            guard replica.isReady, self.activity(of: replica)?.isRetired == true, let open = self.survey.openRuns,
                let code = self.code(onlyIn: replica, among: self.ledger.replicas(of: replica.key)),
                code.isDisjoint(with: open.keys)
            else { continue }
            self.stop(replica, "no open run needs it any more")
        }
    }

    func code(of replicas: [Ledger.Replica]) -> Set<AgentCode> {
        Set(replicas.filter(\.isReady).flatMap { self.activity(of: $0)?.code ?? [] })
    }

    /// Nil if its node has not answered.
    private func code(onlyIn replica: Ledger.Replica, among all: [Ledger.Replica]) -> Set<AgentCode>? {
        let others = all.filter { $0.id != replica.id }
        return self.activity(of: replica)?.code.subtracting(self.code(of: others))
    }

    func activity(of replica: Ledger.Replica) -> NodeReport.Activity? {
        self.survey.site(replica.node)?.report?.replicas[replica.id]
    }
}
