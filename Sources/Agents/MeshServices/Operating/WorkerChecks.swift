internal import MeshAPI
internal import MeshCore
package import MeshEngine
internal import MeshJournal
internal import MeshRuns
package import MeshWorkers

/// Tries new code against open runs.
package struct WorkerChecks: CallerService {
    package let service: AgentService

    private static let dryRunsMax = 32

    /// Replays the open runs of a worker's agents on it, and tells it which would stall.
    package func check(workerOn socket: any WorkerSocket) async {
        await self.engine.workers?.serveCheck(socket) { worker in
            guard self.caller.seesOthers else {
                throw MeshError(
                    .unauthenticated, "a check reads the runs of all callers",
                    hint: "use a key with the role admin or observer")
            }
            var count = 0
            for agent in (worker.hello.agents ?? []).compactMap({ $0["name"]?.string }) {
                var filter = RunFilter(agent: agent)
                filter.isOpen = true
                try await forEach(try await self.service.search.ids(matching: filter), atOnce: Self.dryRunsMax) {
                    try await self.dryRun($0, on: worker)
                } then: {
                    guard let frame = $0 else { return }
                    try await worker.send(frame)
                    count += 1
                }
            }
            try await worker.send(["type": "check_done", "count": .integer(count)])
        }
    }

    /// The `checked` frame; nil if the run will not be replayed.
    private func dryRun(_ id: String, on worker: CheckedWorker) async throws -> JSONValue? {
        guard let history = try await self.service.find(id, detail: .all), let open = history.record.open,
            open.needsWorker, open.ending == nil, history.concealment == nil
        else { return nil }
        guard let lease = worker.open(history.agent) else { throw CancellationError() }
        defer { withExtendedLifetime(lease) {} }
        var stall = try await WorkerExecution.dryRun(history, on: lease.channel, in: self.engine)
        if StepAudience(self.service, reading: history.record) != .operators { stall = stall?.withoutValues }
        let version = history.record.code?.name
        let attached = self.engine.workers.map {
            $0.versions(of: history.agent) + $0.retiredVersions(of: history.agent)
        }
        let isAttached =
            version != lease.channel.versions[history.agent]?.name
            && attached?.contains { $0.name == version } == true
        return [
            "type": "checked", "run": .string(id), "agent": .string(history.agent),
            "version": JSONValue(encoding: version), "stalled": JSONValue(encoding: stall),
            "attached": .bool(isAttached),
        ]
    }
}
