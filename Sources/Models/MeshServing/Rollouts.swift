internal import MeshAPI
internal import MeshWorkers
internal import Synchronization

/// Connects the replicas of workers with the open runs that need them.
final class Rollouts: Sendable {
    /// A count reads the index entry of every open run.
    private static let countInterval = Duration.seconds(5)

    let fleet = Mutex<(any WorkerFleet)?>(nil)
    private let lastCount = Mutex(ContinuousClock.now)

    /// Learns what this node's replicas serve, and retires the connections of those that are kept.
    func observe(_ replicas: [LocalReplica], _ ledger: Ledger) {
        guard let hub = self.fleet.withLock({ $0 })?.hub else { return }
        var old = OldCode()
        old.replicas = Set(ledger.replicas.filter { $0.isKept == true }.map { String($0.id) })
        for code in (ledger.earlier ?? []).flatMap(\.awaited) {
            old.awaited[code.agent, default: []].insert(code.version)
        }
        hub.oldCode = old
        self.learnCode(of: replicas)
        let kept = Set(ledger.replicas.filter { $0.isKept == true && $0.isReady }.map(\.id))
        for replica in replicas where kept.contains(replica.entry.id) {
            hub.retire(replica.code.withLock { $0.retire() })
        }
    }

    func learnCode(of replicas: [LocalReplica]) {
        guard let hub = self.fleet.withLock({ $0 })?.hub else { return }
        for replica in replicas where replica.deployment.kind == .worker {
            let isStarting = replica.phase == .starting
            let workers = hub.localWorkers.filter { $0.worker == replica.deployment.name }
            replica.code.withLock { $0.observe(workers, of: replica.entry.id, isStarting: isStarting) }
        }
    }

    /// Nil if a connection that names no replica may be its own.
    func isAttached(_ replica: LocalReplica) -> Bool? {
        guard let hub = self.fleet.withLock({ $0 })?.hub else { return nil }
        let workers = hub.workers.filter { $0.worker == replica.deployment.name && !$0.draining }
        if workers.contains(where: { $0.replica == String(replica.entry.id) }) { return true }
        return replica.entry.isKept != true && workers.contains { $0.replica == nil } ? nil : false
    }

    /// Nil if no count is due, or if it has failed.
    func openRuns(for ledger: Ledger) async -> [AgentCode: Int]? {
        guard ledger.earlier?.isEmpty == false || ledger.replicas.contains(where: { $0.isKept == true }),
            self.lastCount.withLock({ ContinuousClock.now - $0 >= Self.countInterval })
        else { return nil }
        defer { self.lastCount.withLock { $0 = .now } }
        return try? await self.fleet.withLock { $0 }?.openRuns()
    }

    /// What `apply` says about the open runs of a worker that it changes.
    func warnings(for deployment: Deployment, in round: Round) async -> [String] {
        let replicas = round.ledger.replicas(of: deployment.key).filter { !$0.isStopping }
        guard deployment.kind == .worker,
            let started = round.ledger.started[deployment.key] ?? replicas.first?.revision,
            started != deployment.revision, let fleet = self.fleet.withLock({ $0 })
        else { return [] }
        guard let open = try? await fleet.openRuns() else {
            return ["its open runs could not be counted; 'meshnode workers' shows them"]
        }
        let agents = fleet.agents(of: deployment.name)
        var kept: Set<AgentCode> = []
        for replica in replicas {
            kept.formUnion(round.activity(of: replica)?.code ?? [])
        }
        kept.formUnion(round.ledger.earlier(of: deployment.key).flatMap(\.awaited))
        let exception = deployment.gpu == nil ? "" : ", or another replica needs its GPU memory"
        return open.filter { agents.contains($0.key.agent) }.map { code, count in
            let fate =
                kept.contains(code)
                ? "an old replica stays until none is left, unless the new code has the same version\(exception)"
                : "no replica of that version will stay; 'meshnode worker FILE --check' shows whether the new code fits"
            return "\(code) has \(counted(count, "open run")): \(fate)"
        }.sorted()
    }
}

extension ServingService {
    /// Must be called before `run`.
    public func attach(_ fleet: any WorkerFleet) {
        self.rollouts.fleet.withLock { $0 = fleet }
        // A worker gets work at once, and may crash on it before its replica counts as ready.
        fleet.hub.observeAttaches { [supervisor = self.supervisor] worker in
            guard let id = worker.replica.flatMap({ Int($0) }), let replica = supervisor[id] else { return }
            if replica.deployment.name == worker.worker { replica.hasServed = true }
        }
    }
}
