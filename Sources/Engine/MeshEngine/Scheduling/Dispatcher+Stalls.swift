internal import MeshAPI
internal import MeshJournal
internal import MeshRunActors
internal import MeshStore
internal import MeshWorkers
internal import Synchronization

// A stalled run tries the code of each attached worker once, and again when another worker with that code attaches.
extension Dispatcher {
    private static let triesAtOnce = 16

    func offerStalledRuns() {
        let workers = self.engine.workers?.workers.filter { !$0.draining } ?? []
        let now = wallClock()
        let tries = self.shared.state.withLock { state -> [(String, Backlog.Entry, [WorkerVersion])] in
            state.arrivals = Dictionary(workers.map { ($0.instance, state.arrivals[$0.instance] ?? now) }) { $1 }
            guard !state.backlog.stalled.isEmpty else { return [] }
            var arrivals: [String: [WorkerVersion: UInt64]] = [:]
            for worker in workers {
                for agent in worker.agents where !worker.inactive.contains(agent) {
                    let code = worker.versions?[agent] ?? WorkerVersion(version: nil, source: nil)
                    let latest = max(arrivals[agent]?[code] ?? 0, state.arrivals[worker.instance] ?? 0)
                    arrivals[agent, default: [:]][code] = latest
                }
            }
            let tries = state.backlog.stalled.compactMap { run -> (String, Backlog.Entry, [WorkerVersion])? in
                guard let entry = state.backlog.entries[run] else { return nil }
                let codes = Self.untried(by: entry.work, among: arrivals[entry.work.agent] ?? [:])
                return codes.isEmpty ? nil : (run, entry, codes)
            }
            for (run, entry, _) in tries { state.backlog.move(run, from: entry, to: .taken) }
            return tries
        }
        guard !tries.isEmpty else { return }
        self.engine.tasks.spawn {
            try? await forEach(tries, atOnce: Self.triesAtOnce) { run, entry, codes in
                let command = RunActor.Command.tryCode(codes)
                guard (try? await self.engine.actors.call(SystemPath.run(run), command, as: Ignored.self)) == nil
                else { return }
                var taken = entry
                taken.phase = .taken
                self.change(nil) { $0.move(run, from: taken, to: .stalled) }
            } then: { _ in
            }
        }
    }

    /// The run's own version comes first.
    private static func untried(by work: RunWork, among arrivals: [WorkerVersion: UInt64]) -> [WorkerVersion] {
        guard case .stalled(let since, let tried) = work.stage else { return [] }
        let codes = arrivals.filter { $1 > since || !tried.contains($0) && tried.count < RunWork.triesMax }.keys
        let own = codes.filter { $0.name == work.need?.version }
        return work.need?.waits == true || work.need?.release != nil ? own : own + codes.filter { !own.contains($0) }
    }

    func updateGauges() {
        guard !self.engine.settings.isEphemeral else { return }
        let counts = self.shared.state.withLock { state in
            var counts = Dictionary(uniqueKeysWithValues: state.stalledAgents.map { ($0, 0) })
            for run in state.backlog.stalled { counts[state.backlog.entries[run]?.work.agent ?? "", default: 0] += 1 }
            state.stalledAgents = Set(counts.filter { $0.value > 0 }.keys)
            return counts
        }
        self.engine.telemetry?.metrics.setStalled(counts)
        let queues = self.shared.state.withLock { $0.backlog.ages.report(at: wallClock()) }
        self.engine.telemetry?.metrics.setWaiting(queues)
        let node = self.engine.mesh.name(of: self.engine.mesh.localNode)
        self.engine.telemetry?.metrics.setFrozen(
            self.engine.workers?.workers.count { $0.node == node && $0.frozen == true } ?? 0)
    }
}
