internal import MeshWorkers

// The ledger remembers a worker's replaced definitions while runs need their code. If the last replica of one ends, a
// kept replica starts in its place. The mesh does not have the files, so only that start shows whether the code is there.
extension Round {
    /// A replica that is starting or stopping may also have taken runs.
    mutating func rememberEarlier(of deployment: Deployment) {
        guard deployment.kind == .worker, ReleaseID(deployment.name) == nil else { return }
        let replicas = self.ledger.replicas(of: deployment.key).filter { $0.isKept != true }
        let current = self.code(of: replicas.filter { $0.revision == deployment.revision })
        for replica in replicas where replica.revision != deployment.revision {
            guard let activity = self.activity(of: replica), !activity.code.isEmpty else { continue }
            var earlier =
                self.ledger.earlier(of: replica) ?? EarlierRevision(key: replica.key, revision: replica.revision)
            earlier.definition = activity.definition
            earlier.code.formUnion(activity.code.subtracting(current))
            earlier.lost.subtract(activity.code)
            self.apply(.remember(earlier: earlier))
        }
        for var earlier in self.ledger.earlier(of: deployment.key) {
            earlier.code.subtract(current)
            self.apply(.remember(earlier: earlier))
        }
    }

    /// Must follow all other placements, since old code gets only the GPU memory that is left.
    mutating func restartEarlier() {
        guard let open = self.survey.openRuns else { return }
        for var earlier in self.ledger.earlier ?? [] {
            let all = self.ledger.replicas(of: earlier.key).filter { !$0.isStopping }
            let own = all.filter { $0.revision == earlier.revision }
            let unserved = earlier.code.intersection(open.keys).subtracting(self.code(of: all))
            if earlier.code.isDisjoint(with: open.keys), !own.contains(where: \.isReady) {
                earlier.code = []
            } else if unserved.isEmpty {
                earlier.problem = nil
            } else if own.allSatisfy({ !self.code(of: [$0]).isEmpty }) {
                if !own.isEmpty { earlier.lost.formUnion(unserved) }
                let cause =
                    unserved.isSubset(of: earlier.lost)
                    ? "its old command now starts other code" : self.restart(earlier)
                let names = unserved.map(\.description).sorted().prefix(5).joined(separator: ", ")
                earlier.problem = cause.map { "the open runs of \(names): \($0.prefix(2_000))" }
            }
            self.apply(.remember(earlier: earlier))
        }
    }

    /// Returns why its runs should not wait for the replica, or nil if they should.
    private mutating func restart(_ earlier: EarlierRevision) -> String? {
        guard let deployment = Deployment(earlier) else {
            return "that needs a definition of at most \(EarlierRevision.definitionBytesMax >> 10) KiB"
        }
        let offers = self.unclaimedOffers(for: deployment)
        let failure = self.ledger.failures(of: deployment, at: self.survey.now).last?.reason
        for offer in offers {
            guard let devices = offer.choose(in: self.ledger) else { continue }
            let replica = Ledger.Replica(
                key: earlier.key, revision: earlier.revision, node: offer.site.id, boot: offer.site.boot,
                reason: "it was started again for the open runs of its version", isKept: true)
            guard self.reserve(replica, bytes: offer.request.bytes, on: devices) else {
                return "the mesh has \(Ledger.replicasMax) replicas, which is its limit"
            }
            return offer.hasFailed ? failure : nil
        }
        return self.obstacle(for: deployment).flatMap { $0.isLasting || !offers.isEmpty ? $0.reason : nil }
    }
}
