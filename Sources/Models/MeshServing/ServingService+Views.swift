internal import MeshAPI
internal import MeshCapabilities
internal import MeshCore
public import MeshPlacement

extension ServingService {
    /// Every model and worker.
    public func views() async throws -> [ServingView] {
        let deployments = self.catalog.all
        guard !deployments.isEmpty else { return [] }
        try await self.ledger.refresh()
        let round = await self.situation()
        return deployments.map(round.view)
    }

    /// The model with this name, or else the worker, and what each node could do for it.
    public func explain(_ name: String) async throws -> ServingView {
        guard let deployment = self.catalog.all.first(where: { $0.name == name }) else {
            throw self.catalog.notFound(name)
        }
        try await self.ledger.refresh()
        let round = await self.situation()
        var view = round.view(of: deployment)
        view.candidates = round.candidates(for: deployment)
        return view
    }

    /// For each of `definitions`, in order: what each node lacks, if it is a deployment that fits nowhere,
    /// and what becomes of a worker's open runs.
    public func warnings(for definitions: [ActorDefinition]) async -> [[String]] {
        let deployments = definitions.map(Deployment.init)
        guard deployments.contains(where: { $0 != nil }) else { return deployments.map { _ in [] } }
        self.planningDue.fire()
        let round = await self.situation()
        var ofRuns: [String: [String]] = [:]
        for case let each? in deployments { ofRuns[each.key] = await self.rollouts.warnings(for: each, in: round) }
        return deployments.map { deployment in
            let own = deployment.map { $0.warnings + ofRuns[$0.key, default: []] } ?? []
            guard let obstacle = deployment.flatMap(round.obstacle), obstacle.isLasting else { return own }
            return own + ["it cannot run on any node at present. \(obstacle.reason)"]
        }
    }

    private func situation() async -> Round {
        var round = Round(ledger: self.ledger.current, survey: await self.survey())
        for each in self.catalog.all { round.goals[each.key] = Round.Goal(deployment: each, needed: 0, wanted: 0) }
        return round
    }
}

extension Round {
    fileprivate func view(of deployment: Deployment) -> ServingView {
        let live = self.live(deployment.key).filter(self.isOnMember)
        let demand = self.survey.demand[deployment.key] ?? Demand()
        let failures = self.ledger.failures(of: deployment, at: self.survey.now)
        // A replica that has its files and no devices is not starting yet.
        let active = live.filter { !$0.isUnassigned || $0.need == nil }
        let current = active.count { $0.revision == deployment.revision }
        let obstacle = current < max(1, deployment.scaling.min) ? self.obstacle(for: deployment) : nil
        let state =
            if live.contains(where: \.isReady) {
                "ready"
            } else if !live.isEmpty {
                active.isEmpty && obstacle != nil ? "waiting" : "starting"
            } else if obstacle?.isLasting == true {
                failures.isEmpty ? "unplaceable" : "failed"
            } else {
                demand.depth > 0 || deployment.scaling.min > 0 ? "waiting" : "idle"
            }
        return ServingView(
            name: deployment.name, kind: deployment.kind.rawValue, state: state, min: deployment.scaling.min,
            max: deployment.scaling.max, queue: self.survey.workerRuns[deployment.key] ?? demand.waiting,
            obstacle: state == "idle" ? nil : obstacle?.reason, commit: self.ledger.pin(of: deployment)?.commit,
            warnings: self.warnings(of: deployment),
            replicas: self.ledger.replicas(of: deployment.key).filter(self.isOnMember)
                .map { self.view(of: $0, deployment) },
            failures: failures.map {
                ServingView.Failure(
                    node: self.name(of: $0.node), count: $0.count, at: wallTime($0.at), reason: $0.reason)
            })
    }

    /// After a restore, the ledger keeps the replicas of the original's nodes until the planner gives them up.
    private func isOnMember(_ replica: Ledger.Replica) -> Bool { self.survey.site(replica.node) != nil }

    private func warnings(of deployment: Deployment) -> [String] {
        let ofReplicas = self.live(deployment.key).flatMap { self.activity(of: $0)?.fit?.warnings ?? [] }
        var seen: Set<String> = []
        return (deployment.warnings + ofReplicas).filter { seen.insert($0).inserted }
    }

    fileprivate func candidates(for deployment: Deployment) -> [ServingView.Candidate] {
        let (offers, refusals) = self.offers(for: deployment)
        let qualifying = offers.map { offer in
            let devices = offer.choose(in: self.ledger)?.map(\.name)
            let room = devices.map {
                $0.isEmpty || offer.isSizeUnknown ? "it qualifies" : "it has room on " + $0.joined(separator: ", ")
            }
            let preference = deployment.placement.prefers.isEmpty ? "" : "; preference \(offer.preference)"
            return ServingView.Candidate(
                node: offer.site.facts.name, fits: devices != nil,
                reason: (room ?? offer.shortage(in: self.ledger)) + preference)
        }
        return qualifying
            + refusals.map {
                ServingView.Candidate(
                    node: $0.node, fits: false, reason: $0.refusal.reason, backing_off: $0.refusal.isBackoff)
            }
    }

    private func view(of replica: Ledger.Replica, _ deployment: Deployment) -> ServingView.Replica {
        let activity = self.survey.site(replica.node)?.report?.replicas[replica.id]
        return ServingView.Replica(
            id: replica.id, node: self.name(of: replica.node),
            state: replica.isStopping ? "stopping" : replica.isReady ? "ready" : "starting",
            progress: replica.isStarting ? activity?.progress : nil, reason: replica.reason,
            outdated: replica.revision != deployment.revision, devices: replica.devices, reserved_bytes: replica.bytes,
            estimated_bytes: activity?.fit?.estimatedBytes, taken_bytes: activity?.fit?.takenBytes,
            context: activity?.fit?.context, requests: activity?.requests ?? 0,
            tokens_per_second: activity?.tokensPerSecond.map { ($0 * 10).rounded() / 10 })
    }

    private func name(of node: String) -> String { self.survey.site(node)?.facts.name ?? String(node.prefix(8)) }
}
