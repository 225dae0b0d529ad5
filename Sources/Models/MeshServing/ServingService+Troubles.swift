internal import MeshAPI
internal import MeshCapabilities
internal import MeshCore
internal import MeshMembership
internal import MeshPlacement
internal import Synchronization

/// A model or a worker that needs a person.
public struct ServingTrouble: Sendable {
    /// Such as `worker/shop`.
    public var key: String
    public var text: String
    public var fix: String
    /// Its program fails, and no replica of its definition is ready.
    public var isGrave = false
}

extension ServingService {
    /// The models and workers that cannot start, or keep crashing. It asks no other member, so `status` never waits.
    public func troubles() async -> [ServingTrouble] {
        let deployments = self.catalog.all
        guard !deployments.isEmpty else { return [] }
        let sites = await self.host.members().map { member in
            let facts = MemberFacts(member)
            let boot = member.description.boot.epoch
            let devices = GPUDevice.all(in: facts.capabilities.map { Label($0, $1) })
            return Survey.Site(
                id: member.description.id.description, boot: boot, state: member.state, facts: facts,
                report: NodeReport(boot: boot, devices: devices),
                takesOnlyAskedWork: self.mesh.takesOnlyAskedWork(member.description.id))
        }
        var survey = Survey(now: wallClock(), sites: sites)
        let load = self.workerLoad.withLock { $0 }
        for worker in deployments where worker.kind == .worker && worker.scaling.min == 0 {
            survey.demand[worker.key] = Demand(depth: load?.read(worker.name).depth ?? 0)
        }
        let round = Round(ledger: self.ledger.current, survey: survey)
        return deployments.compactMap(round.trouble) + (round.ledger.earlier ?? []).compactMap(\.trouble)
    }
}

extension EarlierRevision {
    fileprivate var trouble: ServingTrouble? {
        self.problem.map {
            ServingTrouble(
                key: self.key,
                text: "the worker \(ActorDefinition.name(inKey: self.key)) fails to start its old code again for \($0)",
                fix: "those runs replay on the new code, or wait if they have on_new_version=wait; "
                    + "if one stalls or waits, start the old code with 'meshnode worker FILE'")
        }
    }
}

extension Round {
    private static let crashesMin = 3
    /// A replica that has been ready for this long has outlived the failures before it.
    private static let recoveryTime: UInt64 = 10_000

    func trouble(of deployment: Deployment) -> ServingTrouble? {
        let now = self.survey.now
        let live = self.live(deployment.key)
        let current = live.filter { $0.revision == deployment.revision }
        let subject = "the \(deployment.kind.rawValue.lowercased()) \(deployment.name)"
        let old = live.count > current.count ? " (its old version still serves)" : ""
        let fix = "correct it and roll it out again; 'meshnode models explain \(deployment.name)' shows each node"
        let isWanted =
            deployment.scaling.min > 0 || self.survey.demand[deployment.key, default: Demand()].depth > 0
            || deployment.kind == .worker && self.ledger.started[deployment.key] != deployment.revision

        guard let failure = self.ledger.failures(of: deployment, at: now).last else {
            guard current.isEmpty, isWanted, let obstacle = self.obstacle(for: deployment), obstacle.isLasting
            else { return nil }
            let isAnyAway = self.survey.sites.contains { $0.isGone && $0.takesOnlyAskedWork }
            let start = isAnyAway ? "start the member that it needs, or " : ""
            return ServingTrouble(
                key: deployment.key, text: "\(subject) fails to find a node\(old): \(obstacle.reason)", fix: start + fix
            )
        }
        let proof = failure.hasStarted ? Self.recoveryTime : 0
        let healthy = current.compactMap(\.readyAt).count { now >= $0 + proof }
        guard healthy < max(1, deployment.scaling.min), !failure.hasStarted || failure.count >= Self.crashesMin,
            isWanted || !current.isEmpty || now < failure.retryAt + Self.recoveryTime
        else { return nil }
        let node = self.survey.site(failure.node)?.facts.name ?? String(failure.node.prefix(8))
        let what = failure.hasStarted ? "has failed \(failure.count) times in a row" : "fails to start"
        return ServingTrouble(
            key: deployment.key, text: "\(subject) \(what) on \(node)\(old): \(failure.reason)", fix: fix,
            isGrave: healthy == 0)
    }
}
