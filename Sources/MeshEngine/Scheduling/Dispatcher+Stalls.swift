internal import MeshAPI
internal import MeshCore
internal import MeshWorkers
internal import Synchronization

// A stalled run tries each worker that attaches after its last attempt began.
extension Dispatcher {
    private static let triesAtOnce = 16

    func offerStalledRuns() {
        let (workers, now) = (self.engine.workers?.workers.filter { !$0.draining } ?? [], wallClock())
        let tries = self.shared.state.withLock { state -> [(run: String, entry: Backlog.Entry, version: String?)] in
            state.arrivals = Dictionary(workers.map { ($0.instance, state.arrivals[$0.instance] ?? now) }) { $1 }
            guard let latest = state.arrivals.values.max() else { return [] }
            let tries = state.backlog.stalled.compactMap { run -> (String, Backlog.Entry, String?)? in
                guard let entry = state.backlog.entries[run], case .stalled(let since) = entry.work.stage,
                    since < latest
                else { return nil }
                let fresh = workers.filter {
                    $0.agents.contains(entry.work.agent) && state.arrivals[$0.instance] ?? 0 > since
                }
                let versions = fresh.map { $0.versions?[entry.work.agent]?.name }
                guard let first = versions.first else { return nil }
                return (run, entry, versions.contains(entry.work.need?.version) ? entry.work.need?.version : first)
            }
            for (run, entry, _) in tries { state.backlog.move(run, from: entry, to: .taken) }
            return tries
        }
        guard !tries.isEmpty else { return }
        self.engine.tasks.spawn {
            try? await forEach(tries, atOnce: Self.triesAtOnce) { run, entry, version in
                let command = RunActor.Command.tryVersion(version)
                guard (try? await self.engine.actors.call(SystemPath.run(run), command, as: Ignored.self)) == nil
                else { return }
                var taken = entry
                taken.phase = .taken
                self.change(nil) { $0.move(run, from: taken, to: .stalled) }
            } then: { _ in
            }
        }
    }

    func updateGauges() {
        let counts = self.shared.state.withLock { state in
            var counts = Dictionary(uniqueKeysWithValues: state.stalledAgents.map { ($0, 0) })
            for run in state.backlog.stalled { counts[state.backlog.entries[run]?.work.agent ?? "", default: 0] += 1 }
            state.stalledAgents = Set(counts.filter { $0.value > 0 }.keys)
            return counts
        }
        self.engine.telemetry?.metrics.setStalled(counts)
        let node = self.engine.mesh.name(of: self.engine.mesh.localNode)
        self.engine.telemetry?.metrics.setFrozen(
            self.engine.workers?.workers.count { $0.node == node && $0.frozen == true } ?? 0)
    }
}
